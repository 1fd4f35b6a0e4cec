package main

import (
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"regexp"
)

// chartVersions matches the version and appVersion fields of Chart.yaml.
var chartVersions = regexp.MustCompile(`(?m)^(version|appVersion): .*$`)

// writeKubeAgent writes the images and the Helm chart of beckon-kube-agent.
func (r release) writeKubeAgent() error {
	for _, arch := range r.linuxArchs() {
		if err := r.writeBinary(kubeAgent, "./agent/cmd/"+kubeAgent, "linux/"+arch); err != nil {
			return fmt.Errorf("build for linux/%s: %w", arch, err)
		}
	}
	if err := r.writeImages(kubeAgent); err != nil {
		return fmt.Errorf("image: %w", err)
	}
	return r.writeChart()
}

// writeChart writes the archive that "helm package" would, without requiring Helm.
// The chart's appVersion is the default tag of its image.
func (r release) writeChart() error {
	files, err := readTree(os.DirFS(root+"/agent/chart"), kubeAgent)
	if err != nil {
		return err
	}
	const metadataPath = kubeAgent + "/Chart.yaml"
	metadata := files[metadataPath]
	metadata.data = chartVersions.ReplaceAll(metadata.data, []byte("${1}: "+r.version))
	files[metadataPath] = metadata
	return r.create(kubeAgent+"-"+r.version+".tgz", func(w io.Writer) error {
		compressed := gzip.NewWriter(w)
		if err := r.writeTar(compressed, files); err != nil {
			return err
		}
		return compressed.Close()
	})
}
