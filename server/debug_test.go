package server

import (
	"errors"
	"io"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestDebugFiles(t *testing.T) {
	log := strings.Repeat("level=INFO msg=hello\n", 100_000) // several messages
	m := startMember(t, func(c *Config) { c.LogLines = func() []byte { return []byte(log) } })
	m.services.debug.Timeout = waitLimit // on a busy machine, a file may take long
	stream, err := metasrvpb.NewMaintenanceClient(m.conn).Debug(timeout(t), &metasrvpb.DebugRequest{ProfileMs: 10})
	if err != nil {
		t.Fatal(err)
	}
	files, missing := map[string]string{}, map[string]string{}
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if part.Error != "" {
			missing[part.File] = part.Error
			continue
		}
		files[part.File] += string(part.Chunk)
	}
	const compressed = "\x1f\x8b"
	for name, want := range map[string]string{
		"log.txt": log, "goroutines.txt": "goroutine profile: total", "goroutines.pprof": compressed, "heap.pprof": compressed,
		"cpu.pprof": compressed, "mutex.pprof": compressed, "metrics.txt": "\ngo_goroutines ", "system.json": `"folder": "` + m.cfg.DataDir,
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s has %d bytes, and lacks %.30q", name, len(files[name]), want)
		}
	}
	if len(missing) != 1 || !strings.Contains(missing["config.toml"], "doesn't tell its settings") {
		t.Errorf("these files are missing: %v", missing)
	}
}
