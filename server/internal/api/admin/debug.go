package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/diagnosis"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// maxProfileDuration is the longest duration of a CPU or mutex profile.
const maxProfileDuration = 5 * time.Minute

// DefaultDebugTimeout is the default for DebugSources.Timeout.
const DefaultDebugTimeout = 3 * time.Second

// DebugSources holds the inputs of a debug bundle that don't come from the Go runtime.
type DebugSources struct {
	// LogLines returns the recent log output, and Settings the configuration. Both may be nil.
	LogLines, Settings func() []byte
	Metrics            prometheus.Gatherer
	DataDir            string
	// Timeout limits the time to generate each file, so that one hung source doesn't block the rest
	// of the bundle.
	Timeout time.Duration
}

// debugFile is one file of a debug bundle, with the function that generates it.
type debugFile struct {
	name  string
	write func(w io.Writer) error
}

// bundleFiles returns the debug bundle's files, except the timed CPU and mutex profiles. Files that
// don't depend on the raft node come first.
func (d *DebugSources) bundleFiles() []debugFile {
	profile := func(name string) func(io.Writer) error {
		return func(w io.Writer) error { return diagnosis.WriteProfile(w, name) }
	}
	files := []debugFile{
		{"log.txt", optionalTextWriter(d.LogLines, "the program that runs this member remembers no log lines")},
		{"config.toml", optionalTextWriter(d.Settings, "the program that runs this member doesn't tell its settings")},
		{"goroutines.txt", diagnosis.WriteStacks},
		{"goroutines.pprof", profile("goroutine")},
		{"heap.pprof", profile("heap")},
		{"system.json", func(w io.Writer) error {
			e := json.NewEncoder(w)
			e.SetIndent("", "  ")
			return e.Encode(diagnosis.ReadSystemInfo(d.DataDir))
		}},
		{"metrics.txt", d.writeMetrics},
	}
	if diagnosis.BlockProfileEnabled() {
		files = append(files, debugFile{"block.pprof", profile("block")})
	}
	return files
}

func optionalTextWriter(text func() []byte, missingMsg string) func(io.Writer) error {
	return func(w io.Writer) error {
		if text == nil {
			return metasrv.ErrNotReady.With("%s", missingMsg)
		}
		_, err := w.Write(text())
		return err
	}
}

// writeMetrics writes the metrics in the Prometheus text format. If gathering partly fails, it
// writes the available metrics and returns the error.
func (d *DebugSources) writeMetrics(w io.Writer) error {
	families, err := d.Metrics.Gather()
	e := expfmt.NewEncoder(w, expfmt.NewFormat(expfmt.TypeTextPlain))
	for _, f := range families {
		if err := e.Encode(f); err != nil {
			return err
		}
	}
	return err
}

// Debug streams the files of a debug bundle. The timed CPU and mutex profiles come last.
func (s *MaintenanceService) Debug(req *metasrvpb.DebugRequest, stream grpc.ServerStreamingServer[metasrvpb.DebugResponse]) error {
	if ms := req.GetProfileMs(); ms > uint64(maxProfileDuration.Milliseconds()) {
		return metasrv.InvalidArgument("profile_ms", "is %d; a profile takes at most %s", ms, maxProfileDuration)
	}
	duration := time.Duration(req.GetProfileMs()) * time.Millisecond
	release, err := s.member.AcquireScanSlot(stream.Context(), admit.MaxConcurrentDownloads)
	if err != nil {
		return err
	}
	defer release()
	for _, f := range s.debug.bundleFiles() {
		content, err := writeWithTimeout(stream.Context(), s.debug.Timeout, f.write)
		if err := sendFile(stream, f.name, content, err); err != nil {
			return err
		}
	}
	if duration == 0 {
		return nil
	}
	profiles, err := diagnosis.RecordProfiles(stream.Context(), duration)
	if ended := stream.Context().Err(); ended != nil {
		return context.Cause(stream.Context())
	}
	if err := sendFile(stream, "cpu.pprof", profiles.CPU, err); err != nil {
		return err
	}
	return sendFile(stream, "mutex.pprof", profiles.Mutex, err)
}

// writeWithTimeout runs write and returns its output. On a timeout, it returns an error and
// discards the output.
func writeWithTimeout(ctx context.Context, timeout time.Duration, write func(io.Writer) error) ([]byte, error) {
	type result struct {
		content []byte
		err     error
	}
	made := make(chan result, 1)
	go func() {
		var b bytes.Buffer
		err := write(&b)
		made <- result{b.Bytes(), err}
	}()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case r := <-made:
		return r.content, r.err
	case <-timer.C:
		return nil, fmt.Errorf("the member could not make it within %s", timeout)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// sendFile streams content in chunks. If failed is not nil, a final message carries that error.
func sendFile(stream grpc.ServerStreamingServer[metasrvpb.DebugResponse], name string, content []byte, failed error) error {
	for first := true; first && failed == nil || len(content) > 0; first = false {
		n := min(len(content), maxChunkBytes)
		if err := stream.Send(&metasrvpb.DebugResponse{File: name, Chunk: content[:n]}); err != nil {
			return err
		}
		content = content[n:]
	}
	if failed != nil {
		return stream.Send(&metasrvpb.DebugResponse{File: name, Error: failed.Error()})
	}
	return nil
}
