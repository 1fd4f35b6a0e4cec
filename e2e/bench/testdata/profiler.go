// The benchmarks add this file to the server's main package with "go build
// -overlay" when BENCH_PROFILE is set. Unlike net/http/pprof, it can profile an
// operation whose duration is not known in advance.

package main

import (
	"bytes"
	"log"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
)

func init() {
	addr := os.Getenv("BENCH_PROFILER_LISTEN")
	if addr == "" {
		return
	}
	var cpu bytes.Buffer
	mux := http.NewServeMux()
	mux.HandleFunc("/start", func(w http.ResponseWriter, _ *http.Request) {
		if err := pprof.StartCPUProfile(&cpu); err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	})
	mux.HandleFunc("/cpu", func(w http.ResponseWriter, _ *http.Request) {
		pprof.StopCPUProfile()
		cpu.WriteTo(w)
	})
	mux.HandleFunc("/heap", func(w http.ResponseWriter, _ *http.Request) {
		runtime.GC()
		pprof.WriteHeapProfile(w)
	})
	go func() { log.Fatal(http.ListenAndServe(addr, mux)) }()
}
