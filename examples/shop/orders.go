package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	synod "github.com/synod-db/synod/sdk/go"
)

const (
	listedOrders = 100
	stepAttempts = 20
)

var errNotPaid = errors.New("only a paid order can be refunded")

// order is the row of a hold or an order, and also the value of its events and tasks.
type order struct {
	ID       string `json:"id"` // CUSTOMER/NUMBER, so that a customer's orders are adjacent and sorted by time.
	Customer string `json:"customer"`
	Item     string `json:"item"`
	Quantity int64  `json:"quantity"`
	Cents    int64  `json:"cents"`
	State    string `json:"state"`
}

type shop struct{ db *synod.Client }

// hold takes stock for a limited time. Its task puts the stock back unless there is an order by then.
func (s shop) hold(ctx context.Context, o order, ttl time.Duration) (order, error) {
	var price int64
	if err := s.db.Table("prices").Get(ctx, o.Item, &price); err != nil {
		return o, err
	}
	number, err := s.db.NextID(ctx)
	if err != nil {
		return o, err
	}
	o.ID, o.Cents, o.State = fmt.Sprintf("%s/%019d", o.Customer, number), price*o.Quantity, "held"
	_, err = s.db.Commit(ctx, new(synod.Txn).
		PutWithTTL("holds", o.ID, o, ttl).
		Add("stock", o.Item, -o.Quantity, synod.AtLeast(0)).
		Publish("order-events", synod.Event{Key: o.ID, Value: o}).
		Enqueue("order-steps", o, synod.Delay(ttl), synod.Attempts(stepAttempts)))
	return o, err
}

// place turns a hold into an order. It is safe to repeat.
func (s shop) place(ctx context.Context, id string) (o order, err error) {
	err = s.db.Transact(ctx, func(scope *synod.Scope) error {
		if err := scope.Get(ctx, "orders", id, &o); !errors.Is(err, synod.ErrNotFound) {
			return err
		}
		if err := scope.Get(ctx, "holds", id, &o); err != nil {
			return err
		}
		scope.Delete("holds", id)
		o.advance(scope, "placed")
		return nil
	})
	return o, err
}

// refund starts the refund of a paid order. It is safe to repeat.
func (s shop) refund(ctx context.Context, id string) (o order, err error) {
	err = s.db.Transact(ctx, func(scope *synod.Scope) error {
		if err := scope.Get(ctx, "orders", id, &o); err != nil {
			return err
		}
		switch o.State {
		case "placed":
			return errNotPaid
		case "paid":
			o.advance(scope, "returned")
		}
		return nil
	})
	return o, err
}

func (s shop) find(ctx context.Context, id string) (o order, err error) {
	err = s.db.Table("orders").Get(ctx, id, &o)
	return o, err
}

// newest lists a customer's orders, from the newest.
func (s shop) newest(ctx context.Context, customer string) ([]order, error) {
	orders := []order{}
	scan := synod.ScanOptions{Prefix: customer + "/", Reverse: true, Limit: listedOrders}
	for row, err := range s.db.Table("orders").ScanWith(ctx, scan) {
		var o order
		if err == nil {
			err = row.Value.Decode(&o)
		}
		if err != nil {
			return nil, err
		}
		orders = append(orders, o)
	}
	return orders, nil
}

// advance stores the new state with its event, and the task for the worker's next step.
func (o *order) advance(scope *synod.Scope, state string) {
	o.State = state
	scope.Put("orders", o.ID, o)
	scope.Publish("order-events", synod.Event{Key: o.ID, Value: o})
	scope.Enqueue("order-steps", o, synod.TimeLimit(time.Minute), synod.Attempts(stepAttempts))
}
