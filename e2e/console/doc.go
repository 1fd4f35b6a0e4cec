// Package console tests the web console in Chromium and captures its screenshots.
package console
