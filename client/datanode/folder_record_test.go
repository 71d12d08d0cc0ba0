package datanode

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode/internal/checksum"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// checkEachDamage flips each bit of a file, and cuts it at each byte. read must refuse all of them.
func checkEachDamage(t *testing.T, path string, read func() error) {
	intact := mustRead(t, path)
	if err := read(); err != nil {
		t.Fatal(err)
	}
	check := func(data []byte) {
		if err := errors.Join(os.Remove(path), os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := read(); !errors.Is(err, checksum.ErrMismatch) {
			t.Errorf("%q: got %v", data, err)
		}
	}
	for at := range intact {
		check(intact[:at])
		for bit := range 8 {
			flipped := bytes.Clone(intact)
			flipped[at] ^= 1 << bit
			check(flipped)
		}
	}
}

func recordedReplica(t *testing.T) (string, ReplicaState) {
	dir := t.TempDir()
	state := ReplicaState{Table: &metasrvpb.Table{Id: 7}, Assignment: assignmentIn(configWith(1, 1, inSync()), 1)}
	if err := writeRecord(dir, state); err != nil {
		t.Fatal(err)
	}
	return dir, state
}

func newIdentityFile(t *testing.T) string {
	folder, err := OpenFolder(t.TempDir(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(folder.SetSeals([]Seal{{1, 2, 3, 4}}), folder.Close()); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(folder.Path(), identityFile)
}

func TestEachDamageOfARecordIsFound(t *testing.T) {
	dir, _ := recordedReplica(t)
	checkEachDamage(t, filepath.Join(dir, recordFile), func() error {
		_, _, err := readRecord(dir, 0)
		return err
	})
}

func TestEachDamageOfTheIdentityIsFound(t *testing.T) {
	path := newIdentityFile(t)
	checkEachDamage(t, path, func() error {
		_, err := readIdentity(filepath.Dir(path))
		return err
	})
}

// Releases decode the whole file with proto.Unmarshal.
func TestReleasesCanReadARecord(t *testing.T) {
	dir, state := recordedReplica(t)
	record := &datanodepb.ReplicaRecord{}
	err := proto.Unmarshal(mustRead(t, filepath.Join(dir, recordFile)), record)
	if err != nil || !proto.Equal(record.GetConfig(), state.Config) {
		t.Errorf("got %v, %v", record, err)
	}
}

// A release writes the identity again without the checksum, and an operator may do the same.
func TestIdentityOpensAfterAReleaseHasChangedIt(t *testing.T) {
	path := newIdentityFile(t)
	var id identity
	if err := json.Unmarshal(mustRead(t, path), &id); err != nil {
		t.Fatal(err)
	}
	id.Incarnation = 9
	data, err := json.Marshal(id)
	if err := errors.Join(err, os.WriteFile(path, data, 0o600)); err != nil {
		t.Fatal(err)
	}
	if got, err := readIdentity(filepath.Dir(path)); err != nil || got.Incarnation != 9 {
		t.Errorf("got %+v, %v", got, err)
	}
}
