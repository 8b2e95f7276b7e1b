package main

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestReplies(t *testing.T) {
	for path, expected := range map[string]string{"/hello/you": "Hello, you!", "/": "/function/a/hello/world"} {
		request := httptest.NewRequest("GET", path, nil)
		request.Header.Set("X-Forwarded-Prefix", "/function/a")
		response := httptest.NewRecorder()
		handle(response, request)
		if body := response.Body.String(); !strings.Contains(body, expected) {
			t.Errorf("%s: expected %q in %q", path, expected, body)
		}
	}
}
