package testbed

import (
	"io/fs"
	"os"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// InstallStack copies the Compose project "shop" into b.Dir and creates its
// images. It consists of nginx on port 8080, a web service, Redis and a
// migration job.
func (b *Testbed) InstallStack() {
	b.t.Helper()
	project, err := fs.Sub(repofile.FS(b.t), "e2e/harness/testbed/stack")
	if err == nil {
		err = os.CopyFS(b.Dir, project)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.Engine.Import(engine.Image{
		Name:     "example.test/nginx:1",
		Binaries: map[string]string{"nginx": "/usr/sbin/nginx"},
		Instructions: []string{
			`CMD ["sh", "-c", "echo resolver $(grep -m1 ^nameserver /etc/resolv.conf | cut -c12-) 'valid=1s ipv6=off;' ` +
				`>/tmp/resolver.conf; exec nginx -e stderr -g 'daemon off; pid /tmp/pid;'"]`,
		},
	})
	b.Engine.Import(engine.Image{
		Name: "example.test/redis:1",
		// In Debian, redis-server is a link to redis-check-rdb.
		Binaries: map[string]string{"redis-server": "/usr/bin/redis-check-rdb", "redis-cli": "/usr/bin/redis-cli"},
		Instructions: []string{
			"VOLUME /data", "WORKDIR /data",
			`CMD ["redis-server", "--appendonly", "yes", "--appendfsync", "always", "--protected-mode", "no"]`,
		},
	})
}
