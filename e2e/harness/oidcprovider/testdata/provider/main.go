// Provider serves ZITADEL's example OpenID Connect provider on a free loopback
// port and prints its issuer URL. Its argument is the client's redirect URL.
//
// It is a separate module so that its dependencies stay out of Beckon's.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"os"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
)

func main() {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	issuer := fmt.Sprintf("http://localhost:%d/", l.Addr().(*net.TCPAddr).Port)
	storage.RegisterClients(storage.WebClient("web", "secret", os.Args[1]))
	handler := exampleop.SetupServer(issuer, storage.NewStorage(storage.NewUserStore(issuer)), nil, false)
	fmt.Println(issuer)
	log.Fatal(http.Serve(l, handler))
}
