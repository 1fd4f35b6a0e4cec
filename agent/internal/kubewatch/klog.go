package kubewatch

import (
	"log/slog"

	"github.com/go-logr/logr/funcr"
	"k8s.io/klog/v2"
)

// RouteClientLogs sends client-go's messages to log instead of standard error. They
// are logged at debug level, because client-go repeats them for every retry and a
// [Watcher] logs each failure itself. Verbose messages, which can contain request
// bodies, are dropped.
//
// It affects the whole process and must be called before client-go is used.
func RouteClientLogs(log *slog.Logger) {
	write := func(_, message string) { log.Debug("client-go", "message", message) }
	klog.SetLoggerWithOptions(funcr.New(write, funcr.Options{}), klog.ContextualLogger(true))
}
