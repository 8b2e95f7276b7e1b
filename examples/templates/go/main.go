package main

import (
	"encoding/json"
	"log"
	"net/http"
	"os"
	"strings"
)

func main() {
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(handle)))
}

func handle(w http.ResponseWriter, r *http.Request) {
	log.Println(r.Method, r.URL.Path)
	// The gateway removes /function/NAME from the path. Links need it again.
	prefix := r.Header.Get("X-Forwarded-Prefix")
	switch path := r.URL.Path; {
	case path == "/":
		reply(w, map[string]string{"message": "Hello from {{name}}!", "next": prefix + "/hello/world"})
	case strings.HasPrefix(path, "/hello/"):
		reply(w, map[string]string{"message": "Hello, " + strings.TrimPrefix(path, "/hello/") + "!"})
	default:
		http.NotFound(w, r)
	}
}

func reply(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(body); err != nil {
		log.Println("cannot reply:", err)
	}
}
