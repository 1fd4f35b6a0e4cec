package cli

import (
	"context"
	"encoding/pem"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func certificateCommand() *urfave.Command {
	certificates := list[api.ListCertificatesRequest, api.Certificate]{
		usage:    "List uploaded certificates",
		endpoint: api.ListCertificates,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListCertificatesRequest {
			return api.ListCertificatesRequest{PageRequest: pageReq}
		},
		header: "CERTIFICATE | HOSTS | ISSUER | EXPIRES | APPS",
		row: func(inv *invocation, c api.Certificate) []string {
			return []string{
				c.Name, truncate(strings.Join(c.Hosts, ", "), 60), c.Issuer, inv.relativeTime(&c.ExpiresAt),
				strings.Join(c.Apps, ", "),
			}
		},
		emptyMessage: "no certificates; upload one with: beckon certificate put NAME --cert FILE --key FILE",
	}
	return &urfave.Command{
		Name:  "certificate",
		Usage: "Manage your own TLS certificates for routes",
		Description: `A route uses an uploaded certificate by naming it in its "certificate" field. Other
HTTPS routes get certificates automatically; see "beckon route list".`,
		Subcommands: []*urfave.Command{
			{
				Name:  "put",
				Usage: "Upload or replace a certificate",
				Description: `The server stores the key encrypted and sends it only to the nodes whose routes use
the certificate. A replacement takes effect without a deploy.`,
				ArgsUsage: "NAME",
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name: "cert", Required: true, Usage: "PEM `FILE` with the certificate and any intermediates",
					},
					&urfave.StringFlag{
						Name: "key", Required: true, Usage: "PEM `FILE` with the private key (\"-\" for stdin)",
					},
				},
				Action: apiAction(putCertificate),
			},
			certificates.command(),
			{
				Name:      "remove",
				Usage:     "Delete a certificate that no route uses",
				ArgsUsage: "NAME",
				Action:    apiAction(removeCertificate),
			},
		},
	}
}

func putCertificate(ctx context.Context, inv *invocation) (err error) {
	req := api.PutCertificateRequest{WriteOptions: writeOptions(0)}
	if req.Name, err = inv.nameArg(); err != nil {
		return err
	}
	if req.Certificate, err = inv.readPEMFlag("cert"); err != nil {
		return err
	}
	if req.PrivateKey, err = inv.readPEMFlag("key"); err != nil {
		return err
	}
	res, err := call(ctx, inv, api.PutCertificate, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		c := res.Value
		return inv.printf("certificate %s saved for %s; it expires %s",
			c.Name, strings.Join(c.Hosts, ", "), inv.timestamp(&c.ExpiresAt))
	})
}

// readPEMFlag returns the content of the PEM file that a flag names.
func (inv *invocation) readPEMFlag(flag string) (string, error) {
	data, err := inv.readInput(inv.String(flag))
	if err != nil {
		return "", err
	}
	if block, _ := pem.Decode(data); block == nil {
		return "", cmdline.Usagef("--%s: %s is not a PEM file", flag, inv.String(flag))
	}
	return string(data), nil
}

func removeCertificate(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.DeleteCertificate, api.DeleteCertificateRequest{
		WriteOptions: writeOptions(0), Name: name,
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("certificate %s removed", name) })
}
