// Command validate reads Kubernetes manifests from standard input and decodes
// them into the API's Go types. Like an API server with strict field validation,
// it rejects unknown fields, duplicate fields and values of the wrong type. It
// prints the kind of each valid object.
//
// The command is in the scripts/helm Go module, which already depends on those types
// through Helm, so that the main module does not have to compile them.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
)

func main() {
	log.SetFlags(0)
	if err := validate(os.Stdin); err != nil {
		log.Fatal(err)
	}
}

func validate(r io.Reader) error {
	scheme := runtime.NewScheme()
	groups := runtime.NewSchemeBuilder(appsv1.AddToScheme, corev1.AddToScheme, rbacv1.AddToScheme)
	if err := groups.AddToScheme(scheme); err != nil {
		return err
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	for documents := yaml.NewYAMLReader(bufio.NewReader(r)); ; {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		_, kind, err := decoder.Decode(document, nil, nil)
		if err != nil {
			return fmt.Errorf("%w\n%s", err, document)
		}
		fmt.Println(kind.Kind)
	}
}
