package metasrv

// MaxRequestBytes is the maximum encoded size of a request. Single keys and values have lower
// limits.
const MaxRequestBytes = 16 << 20

// MaxNodeNameBytes limits the name with which a node asks for an id.
const MaxNodeNameBytes = 255

// MaxUnconfirmedRegions limits the regions in a request of Heartbeat.CheckCatchUp.
const MaxUnconfirmedRegions = 10_000
