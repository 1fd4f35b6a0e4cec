// Command fake simulates a broken agent in upgrade tests. It reads its configuration,
// an agentbin.Behavior in JSON, from a line appended to its own executable, so that
// it needs to be compiled only once for all tests.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(command string) error {
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	var behavior struct {
		Hang, HangInSelfTest bool
		SelfTest             json.RawMessage
		Log                  string
	}
	if err := json.Unmarshal(self[bytes.LastIndexByte(self, '\n'):], &behavior); err != nil {
		return err
	}
	if behavior.Log != "" {
		log, err := os.OpenFile(behavior.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			return err
		}
		defer log.Close()
		fmt.Fprintln(log, command)
	}
	switch {
	case command == "self-test" && !behavior.HangInSelfTest:
		fmt.Println(string(behavior.SelfTest))
		return nil
	case command == "self-test" || behavior.Hang:
		signal.Ignore(syscall.SIGTERM)
		time.Sleep(time.Hour)
	}
	return errors.New("this fake agent is broken")
}
