package main

import (
	"bytes"
	"net"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// controlChars has characters that control a terminal instead of being shown.
const controlChars = "a\nb\tc\x1b[2J\u202e\u0085d"

// anyServer responds to every unary call of the protocol. The response is a message in which every
// string and every byte field has the given text. If fails is set, the response is an error with
// the text.
type anyServer struct {
	addr, text string
	fails      bool
}

func startAnyServer(t *testing.T, text string, fails bool, options ...grpc.ServerOption) *anyServer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &anyServer{addr: l.Addr().String(), text: text, fails: fails}
	server := grpc.NewServer(append(options, grpc.UnknownServiceHandler(s.respond))...)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return s
}

func (s *anyServer) respond(_ any, stream grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(stream)
	method, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(name[1:], "/", ".")))
	if err != nil {
		return err
	}
	message := func(d protoreflect.MessageDescriptor) protoreflect.Message {
		kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
		if err != nil {
			panic(err)
		}
		return kind.New()
	}
	called := method.(protoreflect.MethodDescriptor)
	if err := stream.RecvMsg(message(called.Input()).Interface()); err != nil {
		return err
	}
	if s.fails && called.Name() != "Status" && called.Name() != "OpenSession" {
		return ctltest.StatusOf(codes.InvalidArgument, metasrv.InvalidArgument("name", "%s", s.text))
	}
	resp := message(called.Output())
	s.fill(resp, 0)
	return stream.SendMsg(resp.Interface())
}

// fill sets the fields of a message, down to a depth below which commands show nothing.
func (s *anyServer) fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.Name() == "next_page_token", f.Message() != nil && depth == 6:
		case f.IsMap():
			key, value := protoreflect.ValueOf(s.text).MapKey(), protoreflect.ValueOf(s.text)
			if f.MapKey().Kind() == protoreflect.StringKind && f.MapValue().Kind() == protoreflect.StringKind {
				m.Mutable(f).Map().Set(key, value)
			}
		case f.IsList() && f.Message() != nil:
			s.fill(m.Mutable(f).List().AppendMutable().Message(), depth+1)
		case f.IsList():
			m.Mutable(f).List().Append(s.value(f))
		case f.Message() != nil:
			s.fill(m.Mutable(f).Message(), depth+1)
		default:
			m.Set(f, s.value(f))
		}
	}
}

func (s *anyServer) value(f protoreflect.FieldDescriptor) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.StringKind:
		if f.Name() == "grpc_addr" {
			return protoreflect.ValueOf(s.addr) // the client connects to it
		}
		return protoreflect.ValueOf(s.text)
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte(s.text))
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOf(f.Enum().Values().Get(1).Number())
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOf(uint32(1))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOf(int32(1))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOf(int64(1))
	case protoreflect.FloatKind:
		return protoreflect.ValueOf(float32(1))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOf(1.0)
	default:
		return protoreflect.ValueOf(uint64(1))
	}
}

// textPlaceholder is an argument in commandLines that is replaced by the text of the server.
const textPlaceholder = "TEXT"

// commandLines has the arguments of each command, by its path. If the arguments are nil, the
// command shows no data of a cluster, or has its own tests.
var commandLines = map[string][]string{
	"status": {}, "hash": {}, "top": {"--once"},
	"session list": {}, "session ttl": {"10m"},
	"member list": {}, "member add": {"m4", "--raft-addr", "127.0.0.1:1"}, "member promote": {"m4"}, "member remove": {"m4"},
	"member update": {"m4", "--raft-addr", "127.0.0.1:1"}, "member transfer-leader": {},
	"member ok-to-stop": {"m4"}, "node ok-to-stop": {"1", "--reserve", "1m"},
	"snapshot save": nil, "snapshot inspect": nil, "snapshot verify": nil,
	"backup list": nil, "backup verify": nil, "backup restore": nil,
	"table backup": nil, "table restore": nil, "table backups forget": {"t"},
	"table backups list": nil, "table backups verify": nil, "table backups prune": nil, "table backups delete": nil,
	"data-version show": {}, "data-version hold": {}, "data-version release": {},
	"production check": {}, "production apply": nil,
	"quarantine show": {}, "quarantine end": {"1"},
	"maintenance on": {"why"}, "maintenance off": {}, "maintenance status": {},
	"token create": {"--role", "admin", "--name", "a"}, "token list": {}, "token confirm": {}, "auth status": {}, "auth require": {}, "token revoke": {"a"},
	"events":     {},
	"audit":      {},
	"config get": {}, "config set": {"lease", "3s"},
	"node list": {}, "node get": {"1"}, "node load": {"1"}, "node drain": {"1"}, "node undrain": {"1"}, "node remove": {"1"},
	"region list": {}, "region get": {"1/1"}, "region load": {"1/1"}, "region migrate": {"1/1"}, "region transfer-leader": {"1/1"},
	"region add-replica": {"1/1"}, "region remove-replica": {"1/1", "--node", "1"},
	"region explain": {"1/1"}, "region split": {"1/1"}, "region merge": {"1/1"}, "table truncate": {"t", "--yes"},
	"procedure list": {}, "procedure get": {"1"}, "procedure cancel": {"1"},
	"decision list": {}, "decision get": {"1"}, "decision approve": {"1"}, "decision reject": {"1", "--by", "ann"},
	"decision report": {"1", "accepted"}, "decision follow": {},
	"scheduler pause": {}, "scheduler resume": {}, "scheduler exclude": {"t"}, "scheduler include": {"t"},
	"scheduler status": {}, "scheduler set": {"balance", "off"}, "scheduler limits": {"--copies", "1"},
	"scheduler window add": {"22:00-06:00"}, "scheduler window clear": {},
	"scheduler rule set": {"r", "--spread", "zone"}, "scheduler rule remove": {"r"}, "scheduler rule list": {},
	"catalog list": {}, "catalog get": {"c"}, "schema list": {}, "schema get": {"s"},
	"table alter": {"t", "--set", "a=b"},
	"table list":  {}, "table get": {"t"}, "table route": {"t"}, "table load": {"t"}, "table drop": {"t", "--yes"}, "table set-replicas": {"t", "3"},
	"region recover": {"1024/0"}, "region verify": {"1024/0", "--wait", "0"}, "table undrop": {"t"}, "table purge": {"t", "--yes"},
	"kv get": {"k"}, "kv put": {"k", "v"}, "kv del": {"k", "--prev-kv"}, "kv txn": {}, "kv watch": nil,
	"lock list": {}, "lock break": {textPlaceholder}, "election list": {}, "group list": {}, "group elect": {"g", "1"},
	"bench put": nil, "bench txn": nil, "bench range": nil, "bench watch": nil, "bench route": nil, "bench create-table": nil, "bench heartbeat": nil,
	"cert create-ca": nil, "cert create-member": nil, "cert create-client": nil, "cert revoke": nil,
	"check datanode": nil, "debug bundle": nil, "simulate": nil, "scenario record": nil, "version": nil, "help": nil,
	"completion bash": nil, "completion fish": nil, "completion powershell": nil, "completion zsh": nil,
}

// Any text from a cluster, in data or in errors, appears on a terminal as plain text and doesn't
// add lines.
func TestTextFromTheClusterIsPlain(t *testing.T) {
	t.Parallel()
	for _, fails := range []bool{false, true} {
		usual, hostile := startAnyServer(t, "abc", fails), startAnyServer(t, controlChars, fails)
		for _, path := range commandPaths(newRoot()) {
			args, known := commandLines[path]
			switch {
			case !known:
				t.Errorf("commandLines lacks %q", path)
			case args == nil:
			default:
				want, got := onTerminal(t, usual, path, args), onTerminal(t, hostile, path, args)
				// A value may have several lines, which are shown as lines.
				if strings.Count(got, "\n") != strings.Count(want, "\n") && !strings.HasPrefix(path, "kv ") {
					t.Errorf("metactl %s shows\n%s\nwhich is to have the lines of\n%s", path, got, want)
				}
				if i := strings.IndexFunc(got, func(r rune) bool { return r != '\n' && unicode.In(r, unicode.C, unicode.Zl, unicode.Zp) }); i >= 0 {
					t.Errorf("metactl %s writes %q", path, got[i:])
				}
			}
		}
	}
}

// onTerminal returns the output of a command on a terminal that is too wide to wrap lines.
func onTerminal(t *testing.T, s *anyServer, path string, args []string) string {
	t.Helper()
	var out bytes.Buffer
	env := ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &out, Err: &out, TerminalSize: func() (int, int, bool) { return 1000, 25, true }})
	args = slices.Concat(strings.Fields(path), args, []string{"--endpoints", s.addr})
	if i := slices.Index(args, textPlaceholder); i >= 0 {
		args[i] = s.text
	}
	// The responses to these commands name problems.
	mayFail := s.fails || slices.Contains([]string{"hash", "status", "production check", "region recover", "region verify"}, path)
	if code := run(t.Context(), env, args, noVariables); code == failure.ExitUsage || code != 0 && !mayFail {
		t.Errorf("metactl %s ends with %d:\n%s", path, code, out.String())
	}
	return out.String()
}

// commandPaths returns the paths of all commands without subcommands. The paths don't contain the
// name of the root.
func commandPaths(cmd *cobra.Command) []string {
	var paths []string
	for _, sub := range cmd.Commands() {
		switch {
		case sub.Hidden:
		case sub.HasSubCommands():
			paths = append(paths, commandPaths(sub)...)
		default:
			_, path, _ := strings.Cut(sub.CommandPath(), " ")
			paths = append(paths, path)
		}
	}
	return paths
}

// A program that reads a value gets the stored bytes unchanged.
func TestStoredBytesReachPrograms(t *testing.T) {
	s := startAnyServer(t, controlChars, false)
	var out bytes.Buffer
	env := ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &out, Err: &out})
	if code := run(t.Context(), env, []string{"kv", "get", "k", "--print-value-only", "--endpoints", s.addr},
		noVariables); code != 0 || out.String() != controlChars+"\n" {
		t.Errorf("it ends with %d and writes %q", code, out.String())
	}
}
