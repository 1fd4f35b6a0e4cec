package kubetest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
)

// put serves a create, update or patch request.
func (s *Server) put(x *exchange, k *kind, mode putMode) (*record, error) {
	o, err := decodeBody(x.r)
	if err != nil {
		return nil, fmt.Errorf("decode request body: %w", err)
	}
	if x.Verb == "patch" {
		old := s.Get(k.name, x.Namespace, x.Name)
		switch patchType := types.PatchType(x.r.Header.Get("Content-Type")); {
		case patchType != types.MergePatchType && patchType != types.ApplyPatchType:
			return nil, fmt.Errorf("the test API server does not support %s", patchType)
		case patchType == types.MergePatchType:
			o = Object(mergePatch(old, o)).Set("metadata.name", x.Name)
		case old == nil:
			mode = create
		default:
			// Approximate server-side apply by replacing whole top-level fields.
			maps.Copy(old, o)
			o = old
		}
	}
	if k.namespaced {
		if _, err := s.store.get(kindNamed("Namespace"), key{name: x.Namespace}); err != nil {
			return nil, err
		}
		o.Set("metadata.namespace", cmp.Or(o.Namespace(), x.Namespace))
	}
	if o.Namespace() != x.Namespace || x.Verb != "create" && o.Name() != x.Name {
		return nil, errors.New("the namespace or name of the object does not match the URL")
	}
	return s.store.put(k, o, mode)
}

func decodeBody(r *http.Request) (o Object, err error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	if message, ok := bytes.CutPrefix(body, []byte("k8s\x00")); ok {
		return decodeSecret(message)
	}
	err = json.Unmarshal(body, &o)
	return o, err
}

// decodeSecret decodes a Secret from a protocol buffer, which is how Helm sends the
// record of a release.
func decodeSecret(message []byte) (Object, error) {
	var envelope runtime.Unknown
	if err := envelope.Unmarshal(message); err != nil || envelope.Kind != "Secret" {
		return nil, cmp.Or(err, errors.New("the test API server accepts protocol buffers only for Secrets"))
	}
	const metadataField, dataField, typeField, keyField, valueField = 1, 2, 3, 1, 2
	fields, data := protoFields(envelope.Raw), map[string][]byte{}
	for _, raw := range fields[dataField] {
		entry := protoFields(raw)
		data[string(bytes.Join(entry[keyField], nil))] = bytes.Join(entry[valueField], nil)
	}
	var metadata metav1.ObjectMeta
	err := metadata.Unmarshal(bytes.Join(fields[metadataField], nil))
	return Object{"metadata": metadata, "data": data, "type": string(bytes.Join(fields[typeField], nil))}.Clone(), err
}

// protoFields returns the values of a message's length-delimited fields, by number.
func protoFields(message []byte) map[protowire.Number][][]byte {
	fields := map[protowire.Number][][]byte{}
	for {
		number, wireType, size := protowire.ConsumeField(message)
		if size < 0 {
			return fields
		}
		if wireType == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			fields[number] = append(fields[number], value)
		}
		message = message[size:]
	}
}
