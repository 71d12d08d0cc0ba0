package gobmap

import (
	"bytes"
	"encoding/gob"
	"errors"
	"io"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
)

// named has its name in its gob definition.
type named map[string][]byte

func drawMap(t *rapid.T) named {
	values := rapid.Custom(func(t *rapid.T) []byte {
		return bytes.Repeat(rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(t, "pattern"), rapid.SampledFrom([]int{1, 127, 128, 256, 70_000}).Draw(t, "repeats"))
	})
	return rapid.MapOf(rapid.String(), values).Draw(t, "map")
}

func TestGobReadsWhatEncodeWrites(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		want, got := drawMap(t), named{}
		var data bytes.Buffer
		if err := errors.Join(Encode(&data, want), gob.NewDecoder(&data).Decode(&got)); err != nil || !maps.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("got %d of %d entries: %v", len(got), len(want), err)
		}
	})
}

func TestDecodeReadsWhatGobWrites(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		want, got := drawMap(t), named{}
		var data bytes.Buffer
		if err := errors.Join(gob.NewEncoder(&data).Encode(want), Decode(&data, got)); err != nil || !maps.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("got %d of %d entries: %v", len(got), len(want), err)
		}
	})
}

func TestDecodeRefusesACutMap(t *testing.T) {
	var data bytes.Buffer
	if err := Encode(&data, named{"a": make([]byte, 300), "b": {1}}); err != nil {
		t.Fatal(err)
	}
	for length := range data.Len() {
		if err := Decode(bytes.NewReader(data.Bytes()[:length]), named{}); err == nil {
			t.Errorf("%d of %d bytes were accepted", length, data.Len())
		}
	}
}

func TestDecodeRefusesOtherTypes(t *testing.T) {
	for _, other := range []any{map[string]string{"a": "b"}, []string{"a"}, struct{ A int }{1}, "text"} {
		var data bytes.Buffer
		if err := errors.Join(gob.NewEncoder(&data).Encode(other), Decode(&data, named{})); !errors.Is(err, errFormat) {
			t.Errorf("%T: got %v", other, err)
		}
	}
}

func TestEncodeCopiesNoValue(t *testing.T) {
	m := named{}
	for i := range 100 {
		m[string(rune(i))] = make([]byte, 100_000)
	}
	if allocations := testing.AllocsPerRun(1, func() { _ = Encode(io.Discard, m) }); allocations > 5 {
		t.Errorf("%v allocations", allocations)
	}
}
