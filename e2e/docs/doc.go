// Package docs runs the examples in the documentation and compares its
// reference tables with the code.
package docs
