package api

import (
	"reflect"
	"slices"
	"strings"
)

// nonEmptyFieldsExcept returns the JSON names of the fields of the struct v that
// are set and not in allowed. An empty map or slice counts as unset.
func nonEmptyFieldsExcept(v any, allowed ...string) (names []string) {
	for field, value := range reflect.ValueOf(v).Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		empty := (value.Kind() == reflect.Map || value.Kind() == reflect.Slice) && value.Len() == 0
		if !value.IsZero() && !empty && !slices.Contains(allowed, name) {
			names = append(names, name)
		}
	}
	return names
}

// Clone returns a copy of the spec that shares no memory with it.
func (s AppSpec) Clone() AppSpec { return deepCopy(s) }

// deepCopy copies v, preserving the difference between nil and empty. All struct
// fields in T must be exported.
func deepCopy[T any](v T) T {
	unshare(reflect.ValueOf(&v).Elem())
	return v
}

// unshare replaces every pointer, slice and map reachable from v with a copy.
func unshare(v reflect.Value) {
	if v.IsZero() {
		return
	}
	copyOf := func(v reflect.Value) reflect.Value {
		c := reflect.New(v.Type()).Elem()
		c.Set(v)
		unshare(c)
		return c
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(copyOf(v.Elem()).Addr())
	case reflect.Struct:
		for i := range v.NumField() {
			unshare(v.Field(i))
		}
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		for i := range v.Len() {
			unshare(v.Index(i))
		}
	case reflect.Map:
		m := reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			m.SetMapIndex(key, copyOf(value))
		}
		v.Set(m)
	}
}
