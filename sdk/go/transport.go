package synod

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

const (
	// Long waits are split into requests of this length, so that a frozen node is noticed.
	pollTime     = 10 * time.Second
	maxPause     = 500 * time.Millisecond
	maxBodyBytes = 5 << 20
)

// effect decides whether a request is repeated after a lost response.
type effect int

const (
	noEffect effect = iota
	idempotent
	notIdempotent
)

// outcome is what is known after one attempt.
type outcome int

const (
	answered outcome = iota
	notApplied
	unknown
)

type request struct {
	effect       effect
	method, path string
	body         fields
}

func (c *Client) call(ctx context.Context, r request, result any) error {
	return c.callWithin(ctx, c.config.Timeout, r, result)
}

// callWithin tries one node after another. The time that the body's "wait" gives the node is added
// to the timeout.
func (c *Client) callWithin(ctx context.Context, timeout time.Duration, r request, result any) error {
	content, err := r.content()
	if err != nil {
		return err
	}
	seconds, _ := r.body["wait"].(float64)
	wait := time.Duration(seconds * float64(time.Second))
	ctx, cancel := context.WithTimeout(ctx, timeout+wait)
	defer cancel()
	mayHaveHappened := false
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, maxPause) {
		index := c.current.Load()
		attemptCtx, cancel := context.WithTimeout(ctx, timeout/3+wait)
		outcome, err := c.attempt(attemptCtx, r.method, c.urls[index]+r.path, content, result)
		if older := r.forOlderNode(err); older != nil {
			outcome, err = c.attempt(attemptCtx, r.method, c.urls[index]+r.path, older, result)
		}
		cancel()
		if err == nil {
			return nil
		}
		if outcome != answered {
			// A missed deadline counts against the node, or short deadlines would never leave a frozen one.
			if !errors.Is(ctx.Err(), context.Canceled) {
				c.current.CompareAndSwap(index, (index+1)%int64(len(c.urls)))
			}
			mayHaveHappened = mayHaveHappened || outcome == unknown && r.effect != noEffect
			if (!mayHaveHappened || r.effect == idempotent) && sleep(ctx, pause/2+rand.N(pause/2)) {
				continue
			}
			err = fmt.Errorf("%s %s: %w", r.method, c.urls[index]+r.path, err)
			if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
				err = fmt.Errorf("%w (%w)", err, ctx.Err())
			}
		}
		switch {
		case mayHaveHappened:
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
		case outcome != answered:
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		return err
	}
}

func (r request) content() ([]byte, error) {
	if r.body == nil {
		return nil, nil
	}
	content, err := marshal(r.body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if len(content) > maxBodyBytes {
		return nil, fmt.Errorf("%w: it exceeds %d bytes", ErrInvalid, maxBodyBytes)
	}
	return content, nil
}

func (c *Client) attempt(ctx context.Context, method, url string, content []byte, result any) (outcome, error) {
	if c.lifetime.Err() != nil {
		return answered, ErrClientClosed
	}
	// net/http asks for a second connection only if repeating the request is safe.
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(content))
	if err != nil {
		return answered, err
	}
	req.Header.Set("Content-Type", "application/json")
	if c.config.User != "" {
		req.SetBasicAuth(c.config.User, c.config.Password)
	}
	traceparent := Traceparent(ctx)
	if c.config.Traceparent != nil {
		traceparent = cmp.Or(c.config.Traceparent(ctx), traceparent)
	}
	if traceparentFormat.MatchString(traceparent) {
		req.Header.Set("Traceparent", traceparent)
	}
	response, err := c.http.RoundTrip(req)
	if err != nil {
		if connected.Load() {
			return unknown, err
		}
		return notApplied, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return unknown, err
	}
	if response.StatusCode != http.StatusOK {
		return parseError(response.StatusCode, body)
	}
	if result == nil {
		result = &struct{}{}
	}
	if err := json.Unmarshal(body, result); err != nil {
		return unknown, err
	}
	return answered, nil
}

// sleep reports whether the time has passed before the context ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
