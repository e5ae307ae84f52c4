// The Go client of handshakes.py.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
)

func main() {
	for i := 2; i < len(os.Args); i += 2 {
		fmt.Println(verify(os.Args[1], os.Args[i], os.Args[i+1]))
	}
}

func verify(port, ca, host string) string {
	pem, err := os.ReadFile(ca)
	if err != nil {
		log.Fatal(err)
	}

	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		log.Fatalf("failed to parse %s", ca)
	}

	conn, err := tls.Dial("tcp", "127.0.0.1:"+port, &tls.Config{RootCAs: roots, ServerName: host})
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	return "ok"
}
