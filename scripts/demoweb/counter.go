package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

// counterHandler records a visit and responds with the total. It appends one
// byte per visit to the file at path, so the total is the file's size.
func counterHandler(path string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		total, err := appendByte(path)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, total)
	}
}

// appendByte appends one byte to a file and returns its new size.
func appendByte(path string) (int64, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if _, err := f.WriteString("."); err != nil {
		return 0, err
	}
	return f.Seek(0, io.SeekCurrent)
}

// countVisit reports a visit to the counter service at url and returns the text
// to display, which is empty if there is no such service.
func countVisit(url string) string {
	if url == "" {
		return ""
	}
	client := http.Client{Timeout: 2 * time.Second}
	res, err := client.Post(url, "text/plain", nil)
	if err != nil {
		return "the counter service is unreachable"
	}
	defer res.Body.Close()
	total, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		return "the counter service failed"
	}
	return string(total)
}
