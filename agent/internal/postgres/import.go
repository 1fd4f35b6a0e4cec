package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/sqldump"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// maxImportExpansion limits an uncompressed dump to this multiple of the
	// database's storage limit. SQL text can be larger than the stored rows.
	maxImportExpansion = 10
	// stallTimeout is how long a download may go without receiving data.
	stallTimeout = 2 * time.Minute
)

// Import handles the db.import command.
func (m *Manager) Import(
	ctx context.Context, p api.DBImportPayload, secrets api.CommandSecrets,
) (api.DBImportResult, error) {
	l := loader{load: cluster.importUntrusted, maxExpansion: maxImportExpansion}
	l.open = func(ctx context.Context) (io.ReadCloser, int64, error) {
		if p.Upload == nil {
			return fetch(ctx, m.cfg.HTTP, secrets.ImportURL)
		}
		content, err := m.cfg.Transfers.Download(ctx, *p.Upload, secrets.FileKeys[p.Upload.TransferID])
		return content, p.Upload.SizeBytes, err
	}
	res, err := m.replaceContents(ctx, p.DatabaseID, l, p.SafetyBackupID, p.Mode)
	return res, dispatch.WithOutput(err, res)
}

// importUntrusted is like importDump, but first saves the settings of the app's
// PostgreSQL role, which the dump can change. [cluster.swap] or [cluster.cleanUp]
// restores them.
func (c cluster) importUntrusted(ctx context.Context, dump *sqldump.Dump) (api.ImportSummary, error) {
	if _, err := c.admin(ctx, saveAppSettings); err != nil {
		return dump.Summary(), fmt.Errorf("save the settings of the app role: %w", err)
	}
	return c.importDump(ctx, dump)
}

// importDump loads an untrusted dump into the scratch database. A pg_dump archive is
// first converted to SQL, so that [sqldump.Load] filters out the same statements
// whatever the dump's format.
func (c cluster) importDump(ctx context.Context, dump *sqldump.Dump) (api.ImportSummary, error) {
	if dump.Format == sqldump.Plain {
		return c.loadSQL(ctx, dump)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	r, w := io.Pipe()
	wg.Go(func() { w.CloseWithError(c.convert(ctx, w, dump)) })
	var loaded api.ImportSummary
	script, err := sqldump.Open(r, sqldump.Limits{})
	if err == nil {
		loaded, err = c.loadSQL(ctx, script)
	}
	cancel()
	_ = r.Close()
	wg.Wait()

	summary := dump.Summary()
	summary.SkippedStatements = loaded.SkippedStatements
	summary.SourceVersion = cmp.Or(summary.SourceVersion, loaded.SourceVersion)
	if script != nil && script.Err() != nil {
		err = script.Err() // the conversion failed
	} else if e, ok := errors.AsType[*api.Error](err); ok && loaded.ErrorLine > 0 {
		err = api.Errorf(e.Code, "in the output of 'pg_restore --file=-', %s", e.Detail)
	}
	return summary, cmp.Or(dump.Err(), err)
}

// convert runs pg_restore to write a pg_dump archive to w as an SQL script.
func (c cluster) convert(ctx context.Context, w io.Writer, archive *sqldump.Dump) error {
	err := c.stream(ctx, w, archive, "pg_restore", "--format="+string(archive.Format), "--file=-")
	if err == nil {
		_, err = io.Copy(io.Discard, archive) // verifies the gzip checksum
	}
	if err != nil {
		return api.Errorf(api.Invalid, "cannot read the archive, which may be truncated or corrupt: %v",
			errorDetail(err))
	}
	return nil
}

// loadSQL runs a script in the scratch database, logged in as the unprivileged
// loadRole.
func (c cluster) loadSQL(ctx context.Context, script *sqldump.Dump) (api.ImportSummary, error) {
	// pgconn takes defaults from the agent's environment, so set everything.
	config, err := pgconn.ParseConfig("host=127.0.0.1 port=5432 sslmode=disable sslnegotiation=postgres " +
		"target_session_attrs=any connect_timeout=60 user=" + loadRole + " dbname=" + scratchDB)
	if err != nil {
		return script.Summary(), err
	}
	config.Password, config.RuntimeParams = "", map[string]string{"options": loadOptions}
	config.MaxProtocolMessageBodyLen = maxOutputBytes // sqldump.Load raises it
	config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
		// Connect through a shell in the container that relays its stdin and stdout
		// to PostgreSQL. It uses dd because BusyBox cat calls sendfile, which locks
		// the pipe while it waits for input.
		const relay = `exec 3<>/dev/tcp/127.0.0.1/$0 && { dd bs=64k <&0 >&3 2>/dev/null & exec dd bs=64k <&3; }`
		return c.engine.DialExec(ctx, c.containerID, taskArgs("bash", "-c", relay, strconv.Itoa(api.PostgresPort)))
	}
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return script.Summary(), fmt.Errorf("connect to the scratch database (the image needs bash): %w", err)
	}
	defer conn.Close(ctx)
	return sqldump.Load(ctx, conn, script)
}

// fetch opens a URL and returns its content and size, or 0 if the size is unknown.
// Errors do not quote the URL, which may hold credentials.
func fetch(ctx context.Context, client *http.Client, address string) (io.ReadCloser, int64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil || !api.ValidImportURL(address) {
		cancel(nil)
		return nil, 0, api.Errorf(api.Invalid, "the URL of the dump is missing or is not an http or https URL")
	}
	resp, err := client.Do(req)
	if err != nil {
		cancel(nil)
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err
		}
		if strings.Contains(err.Error(), "Location header") { // quotes the redirect's URL
			err = errors.New("invalid redirect")
		}
		return nil, 0, fmt.Errorf("download the dump: %w", err)
	}
	body := &download{body: resp.Body, cancel: cancel}
	if resp.StatusCode != http.StatusOK {
		_ = body.Close()
		return nil, 0, fmt.Errorf("download the dump: the server responded with %d %s; "+
			"check that the URL is correct and has not expired", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return body, max(resp.ContentLength, 0), nil
}

// A download is a response body whose reads time out.
type download struct {
	body   io.ReadCloser
	cancel context.CancelCauseFunc
}

func (d *download) Read(p []byte) (int, error) {
	defer time.AfterFunc(stallTimeout, func() { d.cancel(errors.New("the download stalled")) }).Stop()
	return d.body.Read(p)
}

func (d *download) Close() error {
	d.cancel(nil)
	return d.body.Close()
}
