package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	attemptTimeout = 2 * time.Second
	// The worker gives up on its cluster if it reaches only another one for this long.
	goneAfter = 5 * time.Second
)

// An error without a reason is a timeout or a broken connection.
var transient = []string{"", "NOT_LEADER", "OVERLOADED", "LEADERSHIP_LOST", "TIMEOUT", "READ_UNCONFIRMED", "STOPPING"}

func errorInfo(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info
		}
	}
	return nil
}

func reason(err error) string {
	return errorInfo(err).GetReason()
}

// cluster is a connection for the generated stubs that retries their unary calls.
type cluster struct {
	nodes   []*grpc.ClientConn
	current atomic.Int64
	// The identity of the first cluster that has answered.
	identity atomic.Pointer[string]
}

// withHeaders names the cluster, so that a node of another one rejects the request.
func (c *cluster) withHeaders(ctx context.Context) context.Context {
	if identity := c.identity.Load(); identity != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, "gossip-cluster", *identity)
	}
	return metadata.AppendToOutgoingContext(ctx, "gossip-forward", "1")
}

// Invoke tries one node after another, with the same op id, until the call is answered or ctx ends.
func (c *cluster) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	timeout := attemptTimeout
	if queued, ok := request.(interface{ GetWaitMs() uint64 }); ok {
		timeout += time.Duration(queued.GetWaitMs()) * time.Millisecond
	}
	var header, trailer metadata.MD
	options = append(options, grpc.Header(&header), grpc.Trailer(&trailer))
	var rejectedSince time.Time
	for {
		node := c.current.Load()
		header, trailer = nil, nil
		attempt, cancel := context.WithTimeout(c.withHeaders(ctx), timeout)
		err := c.nodes[node].Invoke(attempt, method, request, response, options...)
		cancel()
		// An error has the identity among its trailers.
		identity := metadata.Join(header, trailer).Get("gossip-cluster")
		switch {
		case err == nil:
			if len(identity) > 0 {
				c.identity.Store(&identity[0])
			}
			return nil
		case reason(err) != "CLUSTER_MISMATCH":
			if !slices.Contains(transient, reason(err)) {
				return err
			}
			if len(identity) > 0 {
				rejectedSince = time.Time{}
			}
		case rejectedSince.IsZero():
			rejectedSince = time.Now()
		case time.Since(rejectedSince) >= goneAfter:
			if errorInfo(err).GetMetadata()["restored"] == "" || len(identity) == 0 {
				return err
			}
			c.identity.Store(&identity[0])
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
			c.current.CompareAndSwap(node, (node+1)%int64(len(c.nodes)))
		}
	}
}

func (c *cluster) NewStream(
	ctx context.Context, stream *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return c.nodes[c.current.Load()].NewStream(c.withHeaders(ctx), stream, method, options...)
}

func connect(endpoints string) (*cluster, error) {
	security, err := loadCredentials()
	if err != nil {
		return nil, err
	}
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 5 * time.Second}
	reconnect.Backoff.MaxDelay = time.Second
	c := &cluster{}
	for address := range strings.SplitSeq(endpoints, ",") {
		node, err := grpc.NewClient(address, grpc.WithTransportCredentials(security), grpc.WithConnectParams(reconnect))
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, node)
	}
	return c, nil
}

func loadCredentials() (credentials.TransportCredentials, error) {
	if os.Getenv("GOSSIP_TLS_CA") == "" {
		return insecure.NewCredentials(), nil
	}
	ca, err := os.ReadFile(os.Getenv("GOSSIP_TLS_CA"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, errors.New("GOSSIP_TLS_CA contains no certificate")
	}
	own, err := tls.LoadX509KeyPair(os.Getenv("GOSSIP_TLS_CERT"), os.Getenv("GOSSIP_TLS_KEY"))
	if err != nil {
		return nil, err
	}
	config := &tls.Config{ServerName: "node.gossip", RootCAs: roots, Certificates: []tls.Certificate{own}}
	return credentials.NewTLS(config), nil
}
