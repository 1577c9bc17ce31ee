package nodetest

// HTTPLinger names a function that a leak check must ignore if its tests serve HTTP. In it,
// net/http waits 500 ms before it closes a connection with an unread body: longer than
// goleak waits.
const HTTPLinger = "net/http.(*conn).closeWriteAndWait"
