package kithistory

import (
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/johannesboyne/gofakes3"
)

// indexedBucket is a backend with one bucket, and with an index for listings. The backend in memory
// scans all keys for each listing, which would dominate the time of a failover.
type indexedBucket struct {
	gofakes3.Backend

	mu sync.Mutex
	// objects is sorted by key.
	objects []*gofakes3.Content
}

func (b *indexedBucket) find(key string) (int, bool) {
	return slices.BinarySearchFunc(b.objects, key, func(o *gofakes3.Content, key string) int { return strings.Compare(o.Key, key) })
}

func (b *indexedBucket) PutObject(
	bucket, key string, meta map[string]string, input io.Reader, size int64, conditions *gofakes3.PutConditions,
) (gofakes3.PutObjectResult, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	result, err := b.Backend.PutObject(bucket, key, meta, input, size, conditions)
	if i, found := b.find(key); err == nil && !found {
		b.objects = slices.Insert(b.objects, i, &gofakes3.Content{Key: key, Size: size})
	}
	return result, err
}

func (b *indexedBucket) DeleteMulti(bucket string, keys ...string) (gofakes3.MultiDeleteResult, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, key := range keys {
		if i, found := b.find(key); found {
			b.objects = slices.Delete(b.objects, i, i+1)
		}
	}
	return b.Backend.DeleteMulti(bucket, keys...)
}

func (b *indexedBucket) ListBucket(_ string, prefix *gofakes3.Prefix, page gofakes3.ListBucketPage) (*gofakes3.ObjectList, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := gofakes3.NewObjectList()
	first, _ := b.find(max(prefix.Prefix, page.Marker+"\x00"))
	for _, o := range b.objects[first:] {
		if !strings.HasPrefix(o.Key, prefix.Prefix) {
			break
		}
		if int64(len(list.Contents)) == page.MaxKeys {
			list.IsTruncated = true
			break
		}
		list.Add(o)
		list.NextMarker = o.Key
	}
	if !list.IsTruncated {
		list.NextMarker = ""
	}
	return list, nil
}
