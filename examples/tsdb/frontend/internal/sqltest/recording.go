package sqltest

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"os"
)

// Recording has the answers of the reference, by query. Its file is compressed JSON.
type Recording map[string]Answer

// Load reads a recording.
func Load(path string) (r Recording, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		err = json.NewDecoder(text).Decode(&r)
	}
	return r, err
}

// Save writes r with one query on each line.
func (r Recording) Save(path string) error {
	var data bytes.Buffer
	text := gzip.NewWriter(&data)
	encoder := json.NewEncoder(text)
	encoder.SetIndent("", " ")
	encoder.SetEscapeHTML(false)
	if err := errors.Join(encoder.Encode(r), text.Close()); err != nil {
		return err
	}
	return os.WriteFile(path, data.Bytes(), 0o600)
}
