package routing

// UpToDateHeader is a key in the header of a Query response. With it, the replica states that it
// leads, or that its log has the region leader's committed position. It is absent if the replica or
// its leader is of release e0c9e57 or 254450c.
const UpToDateHeader = "tsdb-up-to-date"
