// What only the Go types know of built-in kinds: how each field is written as JSON and as protobuf.
//
// Takes lines of "apiVersion kind" on the standard input; prints one JSON object of the kinds and of all types that
// they are made of. It compares nothing and knows no rules: those are in the server's OpenAPI document.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"

	extensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
)

type Field struct {
	Name      string `json:"name"`
	Type      string `json:"type"`
	Go        string `json:"go"`
	Pointer   bool   `json:"pointer"`
	OmitEmpty bool   `json:"omitempty"`
	OmitZero  bool   `json:"omitzero"`
	Number    int    `json:"number"`
	Wire      string `json:"wire"`
	Strategy  string `json:"strategy"`
	MergeKey  string `json:"mergeKey"`
}

type named interface{ OpenAPIModelName() string }

// Types that read and write their JSON in a way of their own.
var scalars = map[string]string{
	"resource.Quantity":         "Quantity",
	"v1.Time":                   "Time",
	"v1.MicroTime":              "MicroTime",
	"v1.Duration":               "Duration",
	"intstr.IntOrString":        "IntOrString",
	"runtime.RawExtension":      "RawExtension",
	"v1.FieldsV1":               "FieldsV1",
	"v1.JSON":                   "JSON",
	"v1.JSONSchemaPropsOrBool":  "JSONSchemaPropsOrBool",
	"v1.JSONSchemaPropsOrArray": "JSONSchemaPropsOrArray",
	"v1.JSONSchemaPropsOrStringArray": "JSONSchemaPropsOrStringArray",
}

var types = map[string][]Field{}

func main() {
	if err := extensions.AddToScheme(scheme.Scheme); err != nil {
		panic(err)
	}
	kinds := map[string]string{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		version, kind, _ := strings.Cut(lines.Text(), " ")
		group, err := schema.ParseGroupVersion(version)
		if err != nil {
			panic(err)
		}
		object, err := scheme.Scheme.New(group.WithKind(kind))
		if err != nil {
			panic(err)
		}
		kinds[lines.Text()] = expression(reflect.TypeOf(object).Elem())
	}
	expression(reflect.TypeOf(meta.Status{}))
	if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"kinds": kinds, "types": types}); err != nil {
		panic(err)
	}
}

func model(t reflect.Type) string {
	if object, ok := reflect.New(t).Interface().(named); ok {
		return object.OpenAPIModelName()
	}
	panic("no model: " + t.String())
}

func expression(t reflect.Type) string {
	if name, ok := scalars[t.String()]; ok {
		return name
	}
	switch t.Kind() {
	case reflect.Pointer:
		return expression(t.Elem())
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "bytes"
		}
		return "[]" + expression(t.Elem())
	case reflect.Map:
		return "{}" + expression(t.Elem())
	case reflect.Struct:
		name := model(t)
		if _, ok := types[name]; !ok {
			types[name] = nil // before its fields: a type may hold itself
			types[name] = fields(t)
		}
		return name
	case reflect.String, reflect.Bool, reflect.Int32, reflect.Int64, reflect.Float64:
		return t.Kind().String()
	}
	panic(fmt.Sprintf("no expression for %v", t))
}

func fields(t reflect.Type) []Field {
	found := []Field{}
	for i := range t.NumField() {
		field := t.Field(i)
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		number, wire := protobuf(field)
		if field.Anonymous && name == "" {
			if number == 0 { // the kind and the version, which stand in JSON only
				for _, name := range []string{"apiVersion", "kind"} {
					found = append(found, Field{Name: name, Type: "string", Go: "string", OmitEmpty: true})
				}
				continue
			}
			// In JSON the fields of an embedded struct are those of the outer one, in protobuf they are a message.
			found = append(found, Field{Name: "", Type: expression(field.Type), Number: number, Wire: wire})
			continue
		}
		if name == "-" || name == "" {
			continue
		}
		found = append(found, Field{
			Name: name, Type: expression(field.Type), Go: strings.TrimPrefix(field.Type.String(), "*"),
			Pointer:   field.Type.Kind() == reflect.Pointer,
			OmitEmpty: strings.Contains(options, "omitempty"), OmitZero: strings.Contains(options, "omitzero"),
			Number: number, Wire: wire,
			Strategy: field.Tag.Get("patchStrategy"), MergeKey: field.Tag.Get("patchMergeKey"),
		})
	}
	return found
}

func protobuf(field reflect.StructField) (int, string) {
	parts := strings.Split(field.Tag.Get("protobuf"), ",")
	if len(parts) < 2 {
		return 0, ""
	}
	number, err := strconv.Atoi(parts[1])
	if err != nil {
		panic(err)
	}
	return number, parts[0]
}
