// Command generate writes the OpenAPI documents for the agent and operator
// APIs. It reads the endpoints and types of package api by reflection, and
// their descriptions from its doc comments. Run it from the repository root
// with `make generate`.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	messages := flag.Bool("messages", false, "print an OpenAPI document of the commands and signed documents instead")
	flag.Parse()
	run := generate
	if *messages {
		run = printMessages
	}
	if err := run("."); err != nil {
		fmt.Fprintln(os.Stderr, "generate:", err)
		os.Exit(1)
	}
}

func printMessages(root string) error {
	text, err := messagesDocument(root)
	if err != nil {
		return err
	}
	_, err = os.Stdout.Write(text)
	return err
}

// outputDir is the location of the documents, relative to the repository root.
const outputDir = "schema/openapi"

func generate(root string) error {
	documents, err := documents(root)
	if err != nil {
		return err
	}
	for name, text := range documents {
		if err := os.WriteFile(filepath.Join(root, outputDir, name), text, 0o644); err != nil {
			return fmt.Errorf("write document: %w", err)
		}
	}
	return nil
}

// documents returns the generated documents by file name.
func documents(root string) (map[string][]byte, error) {
	source, err := readSource(filepath.Join(root, "api"))
	if err != nil {
		return nil, err
	}
	out := map[string][]byte{}
	for _, s := range apiSpecs() {
		document, err := s.document(source)
		if err != nil {
			return nil, fmt.Errorf("generate %s API document: %w", s.name, err)
		}
		if out[s.name+".yaml"], err = marshalYAML(document); err != nil {
			return nil, fmt.Errorf("encode %s API document: %w", s.name, err)
		}
	}
	return out, nil
}
