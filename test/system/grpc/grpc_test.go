// Package grpctest tests the Go middleware with the servers and clients of grpc-go and connect-go.
package grpctest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/oncedtest"
)

const chargeMethod = "/pay.Payments/Charge"

type textMessage = wrapperspb.StringValue

// fakeBank sends as many receipts as a request says, and then its status.
type fakeBank struct{ runs atomic.Int64 }

func (b *fakeBank) countRunAndSendReceipts(request *textMessage, send func(*textMessage) error) (code codes.Code, run string) {
	var receipts, size int
	fmt.Sscan(request.Value, &receipts, &size, &code)
	run = fmt.Sprint("run-", b.runs.Add(1))
	for range receipts {
		if send(wrapperspb.String(run+strings.Repeat(" ", size))) != nil {
			return codes.ResourceExhausted, run
		}
	}
	return code, run
}

func (b *fakeBank) grpcServer() http.Handler {
	return grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		var request textMessage
		if err := s.RecvMsg(&request); err != nil {
			return err
		}
		code, run := b.countRunAndSendReceipts(&request, func(m *textMessage) error { return s.SendMsg(m) })
		s.SetTrailer(metadata.Pairs("x-run", run))
		return status.Error(code, run)
	}))
}

func (b *fakeBank) connectServer() http.Handler {
	return connect.NewServerStreamHandler(chargeMethod, func(_ context.Context, q *connect.Request[textMessage], s *connect.ServerStream[textMessage]) error {
		code, run := b.countRunAndSendReceipts(q.Msg, s.Send)
		if s.ResponseTrailer().Set("X-Run", run); code != codes.OK {
			return connect.NewError(connect.Code(code), errors.New(run))
		}
		return nil
	})
}

// callResult is what a client sees of a call.
type callResult struct {
	code                       codes.Code
	message, receipts, trailer string
}

type callFunc func(key, request string) callResult

func grpcClient(t *testing.T, s *httptest.Server) callFunc {
	conn, err := grpc.NewClient("passthrough:///"+s.Listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return func(key, request string) (r callResult) {
		stream, err := conn.NewStream(metadata.AppendToOutgoingContext(t.Context(), "idempotency-key", key),
			&grpc.StreamDesc{ServerStreams: true}, chargeMethod)
		if err != nil {
			t.Fatal(err)
		}
		stream.SendMsg(wrapperspb.String(request)) // RecvMsg returns its error
		var receipt textMessage
		for err = stream.RecvMsg(&receipt); err == nil; err = stream.RecvMsg(&receipt) {
			r.receipts += receipt.Value
		}
		if err != io.EOF {
			r.code, r.message = status.Code(err), status.Convert(err).Message()
		}
		r.trailer = strings.Join(stream.Trailer().Get("x-run"), ",")
		return r
	}
}

func connectRPCClientFactory(options ...connect.ClientOption) func(*testing.T, *httptest.Server) callFunc {
	return func(t *testing.T, s *httptest.Server) callFunc {
		c := connect.NewClient[textMessage, textMessage](s.Client(), s.URL+chargeMethod, options...) // HTTP/1.1
		return func(key, request string) (r callResult) {
			q := connect.NewRequest(wrapperspb.String(request))
			q.Header().Set("Idempotency-Key", key)
			stream, err := c.CallServerStream(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			defer stream.Close()
			for stream.Receive() {
				r.receipts += stream.Msg().Value
			}
			if e, ok := errors.AsType[*connect.Error](stream.Err()); ok {
				r.code, r.message = codes.Code(e.Code()), e.Message()
			}
			r.trailer = stream.ResponseTrailer().Get("X-Run")
			return r
		}
	}
}

func startGuardedServer(t *testing.T, rule gateway.Rule, service http.Handler) (*httptest.Server, *client.Client) {
	c := oncedtest.New(t).Client()
	guard, err := gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{rule}})
	if err != nil {
		t.Fatal(err)
	}
	return startH2CServer(t, guard.Middleware(service)), c
}

func startH2CServer(t *testing.T, h http.Handler) *httptest.Server {
	s := httptest.NewUnstartedServer(h)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(s.Close)
	return s
}

var rpcStacks = map[string]struct {
	server func(*fakeBank) http.Handler
	client func(*testing.T, *httptest.Server) callFunc
}{
	"grpc-go":                    {(*fakeBank).grpcServer, grpcClient},
	"grpc-go calls connect-go":   {(*fakeBank).connectServer, grpcClient},
	"connect-go, gRPC, HTTP/1.1": {(*fakeBank).connectServer, connectRPCClientFactory(connect.WithGRPC())},
	"connect-go, gRPC-Web":       {(*fakeBank).connectServer, connectRPCClientFactory(connect.WithGRPCWeb())},
	"connect-go, Connect":        {(*fakeBank).connectServer, connectRPCClientFactory()},
}

func TestRPCStatusSettlesReleasesOrLeavesTheKeyUncertain(t *testing.T) {
	for name, stack := range rpcStacks {
		t.Run(name, func(t *testing.T) {
			var b fakeBank
			s, cluster := startGuardedServer(t, gateway.Rule{}, stack.server(&b))
			call := stack.client(t, s)

			for i, c := range []struct {
				receipts int
				code     codes.Code
				want     string
			}{
				{1, codes.OK, "committed"},
				{3, codes.OK, "committed"},
				{0, codes.OK, "committed"},
				{0, codes.InvalidArgument, "failed"},
				{0, codes.NotFound, "failed"},
				{0, codes.Unauthenticated, "uncertain"},
				{0, codes.PermissionDenied, "uncertain"},
				{0, codes.ResourceExhausted, "uncertain"},
				{0, codes.Canceled, "uncertain"},
				{0, codes.Unavailable, "uncertain"},
				{0, codes.Aborted, "uncertain"},
				{1, codes.Unauthenticated, "uncertain"},
				{1, codes.InvalidArgument, "uncertain"},
			} {
				key, request, before := fmt.Sprint("charge-000", i), fmt.Sprintln(c.receipts, 0, int(c.code)), b.runs.Load()
				first := call(key, request)
				if rec, err := cluster.Get(t.Context(), client.GetRequest{Key: key}); err != nil || rec.Status != c.want || first.code != c.code {
					t.Errorf("first call of %+v: got %+v and the record %+v (%v), want code %v and a %s record",
						c, first, rec, err, c.code, c.want)
				}

				again := call(key, request)
				replayed, reran := again == first && first.trailer != "", b.runs.Load()-before > 1
				if replayed != (c.want == "committed" || c.want == "failed") || reran ||
					c.want == "uncertain" && again.code == codes.OK {
					t.Errorf("duplicate of %+v: first %+v, then %+v (replayed %v, ran again %v), want a replay "+
						"if committed or failed, no second run, and an error if uncertain",
						c, first, again, replayed, reran)
				}
			}
		})
	}
}

func TestDuplicateOfAResponseAboveMaxBodyGetsAnError(t *testing.T) {
	for name, stack := range rpcStacks {
		t.Run(name, func(t *testing.T) {
			var b fakeBank
			s, _ := startGuardedServer(t, gateway.Rule{MaxBody: 20}, stack.server(&b))
			call := stack.client(t, s)
			first, again := call("charge-0001", "1 5000 0"), call("charge-0001", "1 5000 0")
			if first.code != codes.OK || again.code == codes.OK || b.runs.Load() != 1 {
				t.Errorf("response above MaxBody: got %v, then %+v, and %d runs, want OK, then an error, and 1 run",
					first.code, again, b.runs.Load())
			}
		})
	}
}

func TestResponseTooLargeForConnectDoesNotRunAgain(t *testing.T) {
	for want, rule := range map[int64]gateway.Rule{1: {}, 2: {Statuses: []gateway.StatusRule{{Status: 429, Action: gateway.Release}}}} {
		var runs atomic.Int64
		s, _ := startGuardedServer(t, rule, connect.NewUnaryHandler(chargeMethod,
			func(context.Context, *connect.Request[textMessage]) (*connect.Response[textMessage], error) {
				return connect.NewResponse(wrapperspb.String(fmt.Sprint("receipt ", runs.Add(1)))), nil
			}, connect.WithSendMaxBytes(5)))
		q := connect.NewRequest(wrapperspb.String("pay"))
		q.Header().Set("Idempotency-Key", "charge-0001")
		c := connect.NewClient[textMessage, textMessage](s.Client(), s.URL+chargeMethod)
		_, first := c.CallUnary(t.Context(), q)
		if _, again := c.CallUnary(t.Context(), q); connect.CodeOf(first) != connect.CodeResourceExhausted || runs.Load() != want {
			t.Errorf("response too large to send: got %v, then %v, and %d runs, want resource_exhausted and %d runs",
				first, again, runs.Load(), want)
		}
	}
}

func TestGatewayRefusesGRPC(t *testing.T) {
	var runs atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) }))
	defer service.Close()
	upstream, _ := url.Parse(service.URL)
	guard, err := gateway.New(gateway.Config{Client: oncedtest.New(t).Client(), Rules: []gateway.Rule{{Upstream: upstream}}})
	if err != nil {
		t.Fatal(err)
	}
	if got := grpcClient(t, startH2CServer(t, guard.Proxy()))("charge-0001", ""); !strings.Contains(got.message, "does not proxy gRPC") || runs.Load() > 0 {
		t.Errorf("gRPC call to the proxy: got %+v and %d runs, want a refusal of gRPC and no run", got, runs.Load())
	}
}
