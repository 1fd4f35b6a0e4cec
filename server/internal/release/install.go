package release

import (
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

//go:embed install.sh
var scriptTemplate string

// bootstrap is the start of an install command. The join flags follow it, beginning
// with --url, so that $2 is the server's URL. curl cannot verify the server before
// the node has joined; the script's digest takes the place of that check.
//
// The user may append --proxy and --no-proxy flags to the command. The for loop turns
// them into environment variables for curl. An existing HTTPS_PROXY variable takes
// precedence over --proxy URL, because the variable can include credentials.
const bootstrap = `sh -c 'd=%s; f=$(mktemp) && (set -a; for a; do ` +
	`case $p in --*proxy) a=$p=$a;; esac; p=$a; case $a in ` +
	`--proxy=none) HTTPS_PROXY= https_proxy=;; --proxy=*) HTTPS_PROXY=${HTTPS_PROXY:-${a#*=}};; ` +
	`--no-proxy=*) no_proxy=${a#*=};; esac; done; ` +
	`curl -fsSkg --retry 3 -o "$f" "$2/agent/v1/releases/$d") && ` +
	`echo "$d  $f" | sha256sum -c - && sh "$f" "$@"; s=$?; rm -f "$f"; exit $s' sh `

// InstallCommand returns a shell command that installs the default release and passes
// joinFlags to "beckon-agent install", or "" if there is no release. joinFlags must be
// quoted for a shell and start with "--url URL". The files that the command downloads
// are retained at least until expiresAt. tx must be a write transaction.
func (s *Service) InstallCommand(tx *store.Tx, joinFlags string, expiresAt time.Time) (string, error) {
	records, err := load(tx, "")
	r, ok := s.defaultRelease(records)
	if err != nil || !ok {
		return "", err
	}
	content := renderScript(r.AgentRelease)
	sum := sha256.Sum256([]byte(content))
	digest := hex.EncodeToString(sum[:])
	_, err = tx.Exec(`
		INSERT INTO install_scripts (sha256, content, binaries, expires_at) VALUES ($1, $2, $3, $4)
		ON CONFLICT (sha256) DO UPDATE SET expires_at = $4 WHERE install_scripts.expires_at < $4`,
		digest, content, store.JSON(r.Binaries), expiresAt.UnixMilli())
	if err != nil {
		return "", fmt.Errorf("store install script: %w", err)
	}
	return fmt.Sprintf(bootstrap, digest) + joinFlags, nil
}

// renderScript fills in the install script. No value needs quoting: the version has
// passed [api.ParseVersion], and the server computed the rest.
func renderScript(r api.AgentRelease) string {
	var binaries []string
	for _, b := range r.Binaries {
		binaries = append(binaries, fmt.Sprintf("%s:%s:%d", b.Arch, b.SHA256, b.SizeBytes))
	}
	return strings.NewReplacer("@VERSION@", r.Version, "@BINARIES@", strings.Join(binaries, " ")).Replace(scriptTemplate)
}

// script is a stored install script, without its content.
type script struct {
	sha256    string
	binaries  []api.AgentBinary
	expiresAt int64 // in Unix milliseconds
}

func loadScripts(tx *store.Tx) ([]script, error) {
	rows, err := tx.Query(`SELECT sha256, binaries, expires_at FROM install_scripts`)
	if err != nil {
		return nil, fmt.Errorf("list install scripts: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (s script, err error) {
		err = row.Scan(&s.sha256, store.JSON(&s.binaries), &s.expiresAt)
		return s, err
	})
}

// pruneScripts deletes the expired scripts whose binaries are gone. Other expired
// scripts remain, so that an old install command reports its expired token instead
// of a failed download, and can be repeated on a machine that has already joined.
func pruneScripts(tx *store.Tx) error {
	sizes, err := referencedSizes(tx)
	if err != nil {
		return err
	}
	scripts, err := loadScripts(tx)
	if err != nil {
		return err
	}
	for _, s := range scripts {
		if slices.ContainsFunc(s.binaries, func(b api.AgentBinary) bool { return sizes[b.SHA256] == 0 }) {
			_, err := tx.Exec(`DELETE FROM install_scripts WHERE sha256 = $1 AND expires_at <= $2`,
				s.sha256, tx.Now.UnixMilli())
			if err != nil {
				return fmt.Errorf("delete install script: %w", err)
			}
		}
	}
	return nil
}
