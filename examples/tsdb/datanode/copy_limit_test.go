package datanode

import (
	"bytes"
	"testing"

	"github.com/metasrv/metasrv/client"
)

func TestALowLimitMakesPartsSmall(t *testing.T) {
	limiter, parts := &client.CopyLimiter{}, 0
	limiter.SetLimit(100_000)
	err := forEachChunk(bytes.NewReader(make([]byte, 100_000)), limiter, func([]byte) error { parts++; return nil })
	if err != nil || parts != 10 {
		t.Errorf("%d parts, %v", parts, err)
	}
}
