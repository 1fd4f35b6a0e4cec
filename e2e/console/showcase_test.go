package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedb"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testcert"
)

var showcaseMachines = []machine{
	{name: "web-1", site: "frankfurt", role: "web", cores: 8, cpu: 0.42, memory: 0.58, disk: 0.31},
	{name: "web-2", site: "frankfurt", role: "web", cores: 8, cpu: 0.33, memory: 0.51, disk: 0.28},
	{name: "web-3", site: "virginia", role: "web", cores: 4, cpu: 0.55, memory: 0.66, disk: 0.44},
	{name: "db-1", site: "frankfurt", role: "database", cores: 16, cpu: 0.24, memory: 0.74, disk: 0.93, noUpgrades: true},
	{name: "ops-1", site: "virginia", role: "ops", cores: 4, cpu: 0.17, memory: 0.39, disk: 0.57},
	{name: "store-austin", site: "austin", role: "store", cores: 2, cpu: 0.12, memory: 0.35, disk: 0.18},
	{name: "store-berlin", site: "berlin", role: "store", cores: 2, cpu: 0.21, memory: 0.42, disk: 0.22},
	{name: "store-lisbon", site: "lisbon", role: "store", cores: 2, cpu: 0.09, memory: 0.31, disk: 0.16},
	{name: "store-osaka", site: "osaka", role: "store", cores: 2, cpu: 0.15, memory: 0.37, disk: 0.25},
}

func shopCompose(version string) string {
	return `name: shop
services:
  web:
    image: example/shop:` + version + `
    restart: unless-stopped
    depends_on: [cache]
    environment:
      CACHE_URL: redis://cache:6379
    x-beckon:
      secrets: [payments]
      routes:
        - {host: shop.example.com, port: 8080}
        - {host: www.example.com, redirect: "https://shop.example.com"}
        - {host: ` + unresolvedHost + `, port: 8080}
        - {host: "*.partners.example.com", path: /api, port: 8080, certificate: partners}
        - {host: shop.internal, path: /admin, port: 8080}
  cache:
    image: redis:8-alpine
    restart: unless-stopped
    volumes: ["sessions:/data"]
volumes:
  sessions:
`
}

func statefulCompose(service, image string) string {
	return fmt.Sprintf(`x-beckon: {rollout: {max_parallel: 1}}
services: {%s: {image: %q, restart: unless-stopped, volumes: ["data:/data"]}}
volumes: {data: {}}`, service, image)
}

// showcase is a fleet with something to show on every page.
type showcase struct {
	*fleet
	rolloutID, commandID, batchID string
	upgradeID                     string
	backupID, operationID         string
	builds                        showcaseBuilds
	backup                        []byte // server backup taken before some of the deployments
}

func newShowcase(t *testing.T) *showcase {
	s := &showcase{}
	newFleet(t, 2*time.Hour, func(f *fleet) {
		s.fleet = f
		f.Token = simfleet.Must(f.Fleet, api.CreateOperatorToken,
			api.CreateOperatorTokenRequest{Name: "maria", Scope: api.ScopeAdmin}).Token
		for _, m := range showcaseMachines {
			if m.role == "store" || m.name == "ops-1" || m.name == "web-3" {
				m.mesh = &fakeMesh{conflict: m.name == "store-austin"}
			}
			if m.role == "web" {
				s.addWithIngress(m)
			} else {
				f.add(m)
			}
			time.Sleep(10 * time.Second)
		}
		s.addCredentials()
		s.addCertificates()
		s.simulatePastActivity()
	})
	webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(webhook.Close)
	simfleet.Must(s.Fleet, api.PutAlertChannel, api.PutAlertChannelRequest{
		Name: "on-call", URL: "generic+" + webhook.URL,
	})
	simfleet.Must(s.Fleet, api.TestAlertChannel, api.AlertChannelRequest{Name: "on-call"})
	s.addBuilds()
	s.addClusters()
	return s
}

func (s *showcase) addWithIngress(m machine) {
	m.internalCA, _ = testcert.New(s.T, "Caddy Local Authority", time.Now().AddDate(10, 0, 0))
	s.add(m)
	simfleet.Must(s.Fleet, api.PutNodeIngress, api.PutNodeIngressRequest{
		Node: m.name, IngressSettings: api.IngressSettings{Enabled: true, ACMEEmail: "ops@example.com"},
	})
}

func (s *showcase) addCertificates() {
	for name, days := range map[string]int{"partners": 200, "staging": 9} {
		cert, key := testcert.New(s.T, "Example CA", time.Now().AddDate(0, 0, days), "*."+name+".example.com")
		simfleet.Must(s.Fleet, api.PutCertificate,
			api.PutCertificateRequest{Name: name, Certificate: cert, PrivateKey: key})
	}
}

func (s *showcase) addCredentials() {
	const day = 24 * 3600
	for _, req := range []api.CreateOperatorTokenRequest{
		{Name: "ci", Scope: api.ScopeDeploy, Apps: []string{"shop"}, ExpiresInS: new(90 * day)},
		{Name: "help-desk", Scope: api.ScopeOperate, ExpiresInS: new(30 * day)},
		{Name: "prometheus", Scope: api.ScopeRead},
	} {
		simfleet.Must(s.Fleet, api.CreateOperatorToken, req)
	}
	stores := api.NodeSelector{Labels: api.Labels{"role": "store"}}
	for _, req := range []api.SetSecretRequest{
		{Secret: "payments", Values: map[string]string{"API_KEY": "a", "WEBHOOK_SECRET": "b"}, NodeSelector: &stores},
		{Secret: "smtp", Values: map[string]string{"SMTP_PASSWORD": "c"}, AllowedApps: &[]string{"grafana"}},
	} {
		simfleet.Must(s.Fleet, api.SetSecret, req)
	}
	key := "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + strings.Repeat("B", 42)
	for _, req := range []api.CreateGrantRequest{
		{User: "support", Key: key + "a maria@laptop", NodeSelector: stores, ExpiresInS: 7 * day},
		{User: "postgres", Key: key + "b kenji@desktop", NodeSelector: api.NodeSelector{Nodes: []string{"db-1"}}},
	} {
		simfleet.Must(s.Fleet, api.CreateGrant, req)
	}
	simfleet.Must(s.Fleet, api.PutRegistryLogin, api.PutRegistryLoginRequest{
		Host: "registry.example.com", Username: "deploy", Password: "example-password",
	})
}

func (s *showcase) simulatePastActivity() {
	s.deploy("orders", "database", statefulCompose("postgres", "postgres:18"))
	s.deploy("shop", "web", shopCompose("2.3.0"))
	s.deploy("checkout", "store", statefulCompose("register", "example/checkout:5.1"))
	time.Sleep(20 * time.Minute)
	s.deploy("shop", "web", shopCompose("2.3.1"))
	s.backup = s.Backup()
	s.enableMesh()
	s.deploy("grafana", "ops", `services:
  grafana:
    image: grafana/grafana:12.2
    restart: unless-stopped
    volumes: ["data:/data"]
    x-beckon: {routes: [{host: grafana.example.com, port: 3000}]}
volumes: {data: {}}`)
	s.addDatabases()
	s.upgradeAgents()
	time.Sleep(25 * time.Minute)

	s.powerOff("web-1") // leaves a gap in its charts and a resolved alert
	time.Sleep(7 * time.Minute)
	s.powerOn("web-1")
	time.Sleep(10 * time.Minute)
	simfleet.Must(s.Fleet, api.SendCommand, api.SendCommandRequest{
		Node: "web-1", Kind: api.Diagnostics.Name(), Payload: []byte("{}"),
	})
	s.batchID = simfleet.Must(s.Fleet, api.RestartApp, api.ChangeAppRequest{App: "checkout"}).Batch.ID
	time.Sleep(10 * time.Minute)

	const brokenImage = "example/checkout:5.2"
	s.machines["store-lisbon"].docker.AfterChange = func(c *fakedocker.Container, _ string) {
		if c.Config.Image == brokenImage {
			c.State.Running, c.State.ExitCode = false, 1
		}
	}
	s.rolloutID = s.deploy("checkout", "store", statefulCompose("register", brokenImage)).ID
	time.Sleep(5 * time.Minute)
	s.commandID = s.powerOffDuringRestart("store-osaka", "checkout")
	time.Sleep(7 * time.Minute)
	s.deploy("shop", "web", shopCompose("2.4.0"))
	s.join(machine{name: "store-oslo", site: "oslo", role: "store"}, false)
	s.printLogs("example/shop:2.4.0")
}

// addDatabases creates databases, backups and backup schedules, deletes one database
// and starts an import that fails. It takes five minutes of fake time.
func (s *showcase) addDatabases() {
	for name, storage := range map[string]int64{"catalog": 0, "analytics": fakedb.UsedBytes, "legacy": 0} {
		simfleet.Must(s.Fleet, api.CreateDatabase, api.CreateDatabaseRequest{
			Name: name, Node: "db-1", StorageBytes: storage, AllowedApps: []string{"search", "shop"},
		})
	}
	time.Sleep(time.Minute)
	catalog := api.DatabaseActionRequest{Database: "catalog"}
	s.backupID = simfleet.Must(s.Fleet, api.BackupDatabase, catalog).BackupID
	s.deploy("search", "database", `services: {api: {image: "example/search:1.4", x-beckon: {databases: [catalog]}}}`)

	volume := simfleet.Must(s.Fleet, api.ListVolumes, api.ListVolumesRequest{App: "grafana"}).Items[0]
	hourly := api.BackupPolicy{Cron: "@hourly"}
	often := api.BackupPolicy{Cron: "*/30 * * * *", Verify: true}
	for _, req := range []api.PutBackupScheduleRequest{
		{Name: "catalog", Database: "catalog", BackupPolicy: often},
		{Name: "dashboards", VolumeID: volume.ID, BackupPolicy: often},
		{Name: "server", Server: true, Passphrase: "example passphrase", BackupPolicy: hourly},
	} {
		simfleet.Must(s.Fleet, api.PutBackupSchedule, req)
	}
	simfleet.Must(s.Fleet, api.DeleteDatabase, api.DeleteDatabaseRequest{
		DatabaseActionRequest: api.DatabaseActionRequest{Database: "legacy"},
	})
	s.operationID = simfleet.Must(s.Fleet, api.ImportDatabase, api.ImportDatabaseRequest{
		DatabaseActionRequest: catalog, URL: fakedb.InvalidDumpURL,
	}).ID
	time.Sleep(2 * time.Minute)
}

func (s *showcase) printLogs(image string) {
	messages := []string{
		"INFO GET /products 200", "INFO GET /products/espresso-cups 200", "INFO POST /cart 201",
		"INFO GET /search?q=grinder 200", "WARN payment provider is slow, retrying after",
		"INFO POST /orders 201", "INFO GET /account/orders 200",
	}
	for i := range 45 {
		m := s.machines[fmt.Sprint("web-", 1+i%3)]
		m.docker.Print(image, fmt.Sprintf("%s %dms", messages[i%len(messages)], 4+i*37%90))
		time.Sleep(1700 * time.Millisecond)
	}
}
