// Package client calls a onced cluster: it claims keys, records outcomes, and switches to
// the next node when one fails. It links only a few libraries, for JSON, backoff and the
// API of OpenTelemetry, and neither raft nor a database.
//
//	c, err := client.New(client.WithEndpoints("http://10.0.0.1:4747", "http://10.0.0.2:4747"))
//	...
//	out, err := client.Do(ctx, c, client.Call{Key: "order-0001", Operation: "payments.create", Request: order},
//		func(ctx context.Context, a client.Attempt) (Receipt, error) {
//			receipt, err := bank.Pay(ctx, order)
//			switch {
//			case errors.Is(err, bank.ErrRefusedConnection):
//				return receipt, client.NotStarted(err) // certainly not paid: the next attempt pays
//			case errors.Is(err, bank.ErrDeclined):
//				return receipt, client.Unbound(err) // not paid: the next attempt may have another card
//			case errors.Is(err, bank.ErrProhibited):
//				return receipt, client.Failed("prohibited", err) // final: nobody can pay this order
//			}
//			return receipt, err // nil: paid. Any other error: nobody knows, and nobody pays again.
//		})
//	// If err is nil, out.Value is the only receipt of order-0001. out.Replayed tells
//	// whether an earlier call has paid.
//
// By default the result is replayed for a day, and the key never runs again.
//
// Most programs need only Do. It consists of Reserve, Commit, Fail, Release and Extend,
// which can also be called directly.
//
// # Guarantees
//
// The client fails closed: if the cluster does not decide, there is no claim, and Do does
// not call the function (unless it is asked to with FailOpen).
//
// After any failure a call is repeated, at any node, with the same attemptId or token. So
// if a response is lost, the key is neither granted twice nor settled twice.
//
// The deadline of the context limits a call with all its tries. Without a deadline
// WithBudget does. The client respects Retry-After: it does not ask that node again
// earlier, and if the deadline is earlier than that, the call returns at once.
//
// To check for an error use errors.Is and the errors of this package. To get the record,
// the verdict and other details use errors.As with an *idem.Error.
package client
