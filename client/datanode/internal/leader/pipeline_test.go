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

func TestAcksOfBatches(t *testing.T) {
	const open = "lead in-sync=1,2 round-trip=30ms\nack from=2\n"
	for name, test := range map[string]struct{ events, want, unwanted string }{
		// The follower has stored the second batch's entries, but has not handled its outcomes.
		"an ack counts only for its own batch": {
			events: "write\nwrite\nack from=2 batch=6 log=2.7\n", want: "write 1 succeeds", unwanted: "write 2 succeeds",
		},
		// A follower of release 0.4.0 doesn't check which process a batch is for.
		"an ack of another process doesn't count": {
			events: "write\nack from=2 batch=6 process=2\n", want: "store 2.6", unwanted: "write 1 succeeds",
		},
		"a small write keeps the grace period of a slow one": {
			events: "write took=1s\nwrite\ntick for=2500ms\n", want: "store 2.7", unwanted: "ask",
		},
		"that grace period ends with the slow write": {
			events: "write took=1s\nwrite\nack from=2 batch=6 log=2.6\nwrite\ntick for=2500ms\n", want: "ask", unwanted: "write 2 succeeds",
		},
	} {
		output, err := runTranscript(t, open+test.events)
		if err != nil || !strings.Contains(output, test.want) || strings.Contains(output, test.unwanted) {
			t.Errorf("%s: %v\n%s", name, err, output)
		}
	}
}
