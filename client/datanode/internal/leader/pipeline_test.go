package leader

import (
	"strings"
	"testing"
)

func TestWritesWaitWhileThePipelineIsFull(t *testing.T) {
	events := "lead in-sync=1,2 round-trip=30ms\nack from=2\n" + strings.Repeat("write\n", maxBatchesInFlight+3)
	output, err := runTranscript(t, events)
	if err != nil {
		t.Fatal(err)
	}
	if stored := strings.Count(output, "store "); stored != maxBatchesInFlight {
		t.Errorf("the leader has stored %d writes, want %d", stored, maxBatchesInFlight)
	}
}
