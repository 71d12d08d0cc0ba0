package routing

// Invalid is the former name of InvalidRouteError.
//
// Deprecated: Use InvalidRouteError.
type Invalid = InvalidRouteError
