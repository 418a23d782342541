package synod

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"unicode/utf8"
)

// Value is the stored bytes of a row, payload or message. It is nil for a row that does not exist.
type Value []byte

// Decode parses the value as JSON. A *[]byte or *Value gets the bytes as they are.
func (v Value) Decode(into any) error {
	if v == nil {
		return ErrNotFound
	}
	switch into := into.(type) {
	case *[]byte:
		*into = v
	case *Value:
		*into = v
	default:
		if err := json.Unmarshal(v, into); err != nil {
			return fmt.Errorf("synod: cannot decode %.40q: %w", []byte(v), err)
		}
	}
	return nil
}

// MarshalJSON writes the HTTP API's form: a string, or Base64 if the bytes are not UTF-8.
func (v Value) MarshalJSON() ([]byte, error) {
	if utf8.Valid(v) {
		return marshal(string(v))
	}
	return marshal(fields{"base64": []byte(v)})
}

// UnmarshalJSON reads the HTTP API's form.
func (v *Value) UnmarshalJSON(data []byte) error {
	if bytes.HasPrefix(data, []byte(`"`)) {
		var text string
		err := json.Unmarshal(data, &text)
		*v = Value(text)
		return err
	}
	var binary struct{ Base64 []byte }
	err := json.Unmarshal(data, &binary)
	*v = binary.Base64
	return err
}

// encode copies the value now. If it has no JSON form, the request that contains it fails.
func encode(value any) json.Marshaler {
	switch value := value.(type) {
	case []byte:
		return Value(bytes.Clone(value))
	case Value:
		return Value(bytes.Clone(value))
	}
	data, err := marshal(value)
	if err != nil {
		return unencodable{err}
	}
	return Value(data)
}

// storedBytes returns the bytes of a result of encode. They are never nil, which is an absent row.
func storedBytes(encoded any) (Value, error) {
	if failure, ok := encoded.(unencodable); ok {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, failure.err)
	}
	return append(Value{}, encoded.(Value)...), nil
}

type unencodable struct{ err error }

func (u unencodable) MarshalJSON() ([]byte, error) { return nil, u.err }

// rowKey refuses invalid UTF-8, which encoding/json would replace and so merge different keys.
type rowKey string

func (k rowKey) MarshalText() ([]byte, error) {
	if !utf8.ValidString(string(k)) {
		return nil, fmt.Errorf("the key %q is not UTF-8", string(k))
	}
	return []byte(k), nil
}

// marshal does not escape HTML, so that strings are stored as other languages store them.
func marshal(value any) ([]byte, error) {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n")), err
}

// fields is a JSON object of a request.
type fields map[string]any

func setNonZero[T comparable](f fields, name string, value T) {
	if value != *new(T) {
		f[name] = value
	}
}

func withOptions[Option ~func(fields)](f fields, options []Option) fields {
	for _, option := range options {
		option(f)
	}
	return f
}

func pathOf(names ...string) (path string) {
	for _, name := range names {
		path += "/" + url.PathEscape(name)
	}
	return path
}
