package rest

import (
	"log/slog"
	"net/http"
	"time"
)

// These timeouts apply to a whole JSON body, or to each read or write of a file
// transfer. They do not limit how long a handler runs.
const (
	readTimeout  = 30 * time.Second
	writeTimeout = 30 * time.Second
)

// ExtendReadDeadline gives the client 30 seconds from now to send its body.
func ExtendReadDeadline(w http.ResponseWriter) { setReadDeadline(w, time.Now().Add(readTimeout)) }

func setReadDeadline(w http.ResponseWriter, deadline time.Time) {
	if err := http.NewResponseController(w).SetReadDeadline(deadline); err != nil {
		slog.Debug("failed to set read deadline", "err", err)
	}
}

func extendWriteDeadline(w http.ResponseWriter) {
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		slog.Debug("failed to set write deadline", "err", err)
	}
}
