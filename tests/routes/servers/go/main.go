// ServeMux matches the decoded path, and redirects to the clean form of others.
package main

import (
	"log"
	"net/http"
	"os"
)

func main() {
	protected := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("x-protected", "1")
		w.Write([]byte("PROTECTED"))
	}
	for _, pattern := range []string{"/admin/", "/export", "/report"} {
		http.HandleFunc(pattern, protected)
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("public")) })
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}
