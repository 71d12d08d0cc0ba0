package output

import (
	"bytes"
	"encoding/json"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// jsonPageWriter streams all pages as a single JSON response. If a page fails, the JSON stays
// unterminated, so that scripts can't mistake it for the complete list.
type jsonPageWriter[P Page] struct {
	out *Printer
	// headerLast moves the response header after the entries. A multi-page stale read needs this,
	// because its maximum staleness is only known at the end.
	headerLast bool

	buf bytes.Buffer
	// entries is the repeated field that holds the list items. It is nil before the first page.
	entries protoreflect.FieldDescriptor
	written bool // whether an entry was written
	encoded []byte
}

// headerName is the JSON name of the ResponseHeader field.
const headerName = "header"

// jsonField is a field of a JSON object.
type jsonField struct {
	name  string
	value json.RawMessage
}

func (j *jsonPageWriter[P]) write(page P) error {
	if j.entries == nil {
		if err := j.begin(page); err != nil {
			return err
		}
	}
	list := page.ProtoReflect().Get(j.entries).List()
	for i := range list.Len() {
		if err := j.writeEntry(list.Get(i).Message().Interface()); err != nil {
			return err
		}
	}
	return j.flush()
}

// begin writes the part of the document before the entries.
func (j *jsonPageWriter[P]) begin(first P) error {
	j.headerLast = j.headerLast && first.GetNextPageToken() != ""
	before, _, err := j.nonListFields(first)
	if err != nil {
		return err
	}
	j.buf.WriteByte('{')
	for _, f := range before {
		if f.name == headerName && j.headerLast {
			continue
		}
		if err := j.writeField(f, ","); err != nil {
			return err
		}
	}
	j.writeName(j.entries.JSONName())
	j.buf.WriteByte('[')
	return nil
}

// nonListFields returns the JSON fields that precede and follow the repeated field of page, with
// the page token cleared. It also sets j.entries.
func (j *jsonPageWriter[P]) nonListFields(page P) (before, after []jsonField, err error) {
	from, all := page.ProtoReflect(), page.ProtoReflect().Descriptor().Fields()
	rest := from.New()
	for i := range all.Len() {
		switch f := all.Get(i); {
		case f.IsList() && f.Message() != nil:
			j.entries = f
		case from.Has(f) && f.Name() != "next_page_token":
			rest.Set(f, from.Get(f))
		}
	}
	encoded, err := ToJSON(rest.Interface())
	if err != nil {
		return nil, nil, err
	}
	values := map[string]json.RawMessage{}
	if err := json.Unmarshal(encoded, &values); err != nil {
		return nil, nil, err
	}
	for i := range all.Len() {
		name := all.Get(i).JSONName()
		switch value, set := values[name]; {
		case !set || i == j.entries.Index():
		case i < j.entries.Index():
			before = append(before, jsonField{name, value})
		default:
			after = append(after, jsonField{name, value})
		}
	}
	return before, after, nil
}

func (j *jsonPageWriter[P]) writeName(s string) { j.buf.WriteString("\n  " + strconv.Quote(s) + ": ") }

// writeField writes f, followed by the given separator.
func (j *jsonPageWriter[P]) writeField(f jsonField, after string) error {
	j.writeName(f.name)
	return j.writeValue(f.value, "  ", after)
}

func (j *jsonPageWriter[P]) writeEntry(m proto.Message) (err error) {
	if j.encoded, err = (protojson.MarshalOptions{EmitDefaultValues: true}).MarshalAppend(j.encoded[:0], m); err != nil {
		return err
	}
	if j.written {
		j.buf.WriteByte(',')
	}
	j.written = true
	j.buf.WriteString("\n    ")
	return j.writeValue(j.encoded, "    ", "")
}

// writeValue writes a value in the format of json.MarshalIndent.
func (j *jsonPageWriter[P]) writeValue(encoded []byte, indent, after string) error {
	var safe bytes.Buffer
	json.HTMLEscape(&safe, encoded)
	if err := json.Indent(&j.buf, safe.Bytes(), indent, "  "); err != nil {
		return err
	}
	j.buf.WriteString(after)
	return nil
}

func (j *jsonPageWriter[P]) end(last P, header *metasrvpb.ResponseHeader) error {
	_, after, err := j.nonListFields(last)
	if err != nil {
		return err
	}
	if j.headerLast {
		encoded, err := ToJSON(header)
		if err != nil {
			return err
		}
		after = append(after, jsonField{headerName, encoded})
	}
	if j.written {
		j.buf.WriteString("\n  ")
	}
	j.buf.WriteByte(']')
	for _, f := range after {
		j.buf.WriteByte(',')
		if err := j.writeField(f, ""); err != nil {
			return err
		}
	}
	j.buf.WriteString("\n}\n")
	return j.flush()
}

// flush writes and resets the buffer.
func (j *jsonPageWriter[P]) flush() error {
	defer j.buf.Reset()
	return j.out.write(j.buf.Bytes())
}
