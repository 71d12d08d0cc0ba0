package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// defaultLimit is the page size of a list whose request has none.
const defaultLimit = 1000

// readBody decodes the JSON in the body of r, if there is any, into request.
func (g *gateway) readBody(
	ctx context.Context, r *http.Request, fields rpcspec.RouteFields, request proto.Message, reason *auditReason, memory *reservation,
) error {
	tooLarge := metasrv.ErrTooLarge.With("the body has more than %d MiB: send less at a time, or use gRPC", maxBodyBytes>>20)
	if r.ContentLength > maxBodyBytes {
		return tooLarge
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, smallBytes+1))
	if err == nil && len(body) > smallBytes {
		// Unknown callers must not use up the budget.
		if _, err := metasrvpb.NewAuthClient(g.conn).WhoAmI(ctx, &metasrvpb.WhoAmIRequest{}); err != nil {
			return err
		}
		if err := memory.reserve(ctx, cmp.Or(int(max(0, r.ContentLength)), maxBodyBytes)); err != nil {
			return err
		}
		if body, err = io.ReadAll(io.LimitReader(io.MultiReader(bytes.NewReader(body), r.Body), maxBodyBytes+1)); len(body) > maxBodyBytes {
			return tooLarge
		}
	}
	if err == nil { // Windows saves files with a byte order mark, or as UTF-16
		body, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), body)
	}
	if err != nil {
		return metasrv.InvalidArgument("", "the body can't be read: %v", err)
	}
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	defer g.limitCPU(ctx, len(body))()
	return decodeBody(body, fields, request, reason)
}

// setParameters sets the fields that the query, the path and the route name. An unknown or
// conflicting parameter is an error, so that a typing mistake can't widen a request.
func setParameters(request proto.Message, reason *auditReason, route endpoint, path map[string]string, u *url.URL) error {
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return metasrv.InvalidArgument("", "the query is invalid: %v", err)
	}
	if route.fields.AuditReason {
		reason.values = append(reason.values, query["reason"]...)
		query.Del("reason")
	}
	m := request.ProtoReflect()
	keys := takeRangeOptions(m, query)
	for _, name := range slices.Sorted(maps.Keys(query)) {
		err = cmp.Or(err, route.setField(m, name, false, query[name]...))
	}
	for name, value := range path {
		if prefix, isTail := strings.CutSuffix(route.Path, "{"+name+"=**}"); isTail {
			if value = strings.TrimPrefix(u.Path, prefix); value == "" { // the router leaves %2F encoded here
				continue
			}
		}
		err = cmp.Or(err, route.setField(m, name, true, value))
	}
	if route.ConstField != "" {
		err = cmp.Or(err, route.setField(m, route.ConstField, false, route.ConstValue))
	}
	err = cmp.Or(err, keys.apply(m))
	fields := m.Descriptor().Fields()
	if limit := fields.ByName("limit"); fields.ByName("page_token") != nil && !m.Has(limit) {
		m.Set(limit, protoreflect.ValueOfUint32(defaultLimit))
	}
	return err
}

// setDefaultReviewer makes the caller the reviewer of a decision, unless the request names one.
func (g *gateway) setDefaultReviewer(ctx context.Context, request proto.Message) error {
	review, ok := request.(*metasrvpb.ReviewDecisionRequest)
	if !ok || review.Reviewer != "" {
		return nil
	}
	caller, err := metasrvpb.NewAuthClient(g.conn).WhoAmI(ctx, &metasrvpb.WhoAmIRequest{})
	review.Reviewer = cmp.Or(caller.GetName(), "HTTP API")
	return err
}

// setField sets the field with the given path. Bytes are text if inPath is true, or else base64.
func (e endpoint) setField(m protoreflect.Message, name string, inPath bool, values ...string) error {
	fields, err := e.fields.Resolve(name)
	if err != nil {
		return metasrv.InvalidArgument(name, "%v", err)
	}
	last := fields[len(fields)-1]
	for _, field := range fields {
		if oneof := field.ContainingOneof(); oneof != nil && m.WhichOneof(oneof) != nil && m.WhichOneof(oneof) != field {
			return metasrv.InvalidArgument(name, "can't be combined with %s", m.WhichOneof(oneof).JSONName())
		}
		if field != last {
			m = m.Mutable(field).Message()
		}
	}
	if len(values) > 1 && !last.IsList() {
		return metasrv.InvalidArgument(name, "is given %d times", len(values))
	}
	wasSet, before := m.Has(last) && !last.IsList(), m.Get(last)
	for _, value := range values {
		if inPath && last.Kind() == protoreflect.BytesKind {
			value = base64.StdEncoding.EncodeToString([]byte(value))
		}
		if err := setValue(m, last, value); err != nil {
			return metasrv.InvalidArgument(name, "%.100q %v", value, err)
		}
	}
	if wasSet && !before.Equal(m.Get(last)) {
		return metasrv.InvalidArgument(name, "has different values in the path, the query or the body")
	}
	return nil
}

// setValue sets or appends one value. It accepts tables, regions and enums as metactl writes them.
func setValue(m protoreflect.Message, field protoreflect.FieldDescriptor, value string) error {
	want := "of type " + field.Kind().String()
	switch {
	case !utf8.ValidString(value):
		return errors.New("is not UTF-8")
	case field.Message() != nil:
		return setMessage(m, field, value)
	case field.Kind() == protoreflect.BytesKind:
		want = "base64"
	case field.Kind() == protoreflect.BoolKind:
		value = cmp.Or(value, "true")
	case field.Enum() != nil:
		values := field.Enum().Values()
		want = "one of:"
		for i := 1; i < values.Len(); i++ {
			want += " " + strings.ToLower(strings.TrimPrefix(string(values.Get(i).Name()), enumPrefix(field.Enum())))
		}
	}
	if !field.IsList() {
		m.Clear(field)
	}
	if runtime.PopulateFieldFromPath(m.Interface(), string(field.Name()), expandValue(field, value)) != nil {
		return errors.New("is not " + want)
	}
	return nil
}

// expandValue returns the protobuf form of a region such as 1024/0, or of an enum value such as
// "done". It returns other values unchanged.
func expandValue(field protoreflect.FieldDescriptor, value string) string {
	if isRegionID(field) {
		if id, err := metasrv.ParseRegionID(value); err == nil {
			return strconv.FormatUint(uint64(id), 10)
		}
	}
	if enum := field.Enum(); enum != nil {
		if full := enumPrefix(enum) + strings.ToUpper(value); enum.Values().ByName(protoreflect.Name(full)) != nil {
			return full
		}
	}
	return value
}

func isRegionID(field protoreflect.FieldDescriptor) bool {
	return strings.Contains(string(field.Name()), "region_id")
}

func enumPrefix(enum protoreflect.EnumDescriptor) string {
	return strings.TrimSuffix(string(enum.Values().Get(0).Name()), "UNSPECIFIED")
}

func setMessage(m protoreflect.Message, field protoreflect.FieldDescriptor, value string) error {
	if field.Message().Name() != "TableName" {
		if value != "" || field.ContainingOneof() == nil {
			return errors.New("can't be set as a whole: name its fields, or send it in the body")
		}
		m.Mutable(field)
		return nil
	}
	name, err := metasrv.ParseTableName(value)
	if err != nil {
		return errors.New("is not a table: write [[CATALOG.]SCHEMA.]TABLE")
	}
	table := protoreflect.ValueOfMessage((&metasrvpb.TableName{CatalogName: name.Catalog, SchemaName: name.Schema, TableName: name.Table}).ProtoReflect())
	if field.IsList() {
		m.Mutable(field).List().Append(table)
	} else {
		m.Set(field, table)
	}
	return nil
}
