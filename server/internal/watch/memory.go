package watch

// The clients of all watches may read slowly at the same time. Then each watch keeps a message and
// a queue in memory. Many watches share a total, but each has a minimum size.
const (
	// maxMessageBytes is the size in bytes at which a message is sent.
	maxMessageBytes, minMessageBytes, totalMessageBytes = 128 << 10, 8 << 10, 64 << 20
	// maxQueueBytes is the size limit of a watcher's queue. Beyond it, the watcher reads the feed
	// itself.
	maxQueueBytes, minQueueBytes, totalQueueBytes = 4 << 20, 16 << 10, 512 << 20
)

// messageBytes returns the size in bytes at which the message of a watch is sent.
func (h *Hub) messageBytes() int { return h.share(totalMessageBytes, minMessageBytes, maxMessageBytes) }

// queueBytes returns the size limit of a watcher's queue, in bytes.
func (h *Hub) queueBytes() int { return h.share(totalQueueBytes, minQueueBytes, maxQueueBytes) }

// share returns the part of a total that each watcher has, between lowest and highest.
func (h *Hub) share(total, lowest, highest int) int {
	return min(max(total/int(max(h.count.Load(), 1)), lowest), highest)
}
