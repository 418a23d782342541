package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"regexp"
	"time"

	synod "github.com/synod-db/synod/sdk/go"
)

const (
	maxQuantity    = 1000
	maxHoldSeconds = 600
)

var customerName = regexp.MustCompile(`^\w{1,64}$`)

func (s shop) routes() http.Handler {
	routes := http.NewServeMux()
	routes.HandleFunc("POST /holds", s.serveHold)
	routes.HandleFunc("PUT /orders/{customer}/{number}", serveOrder(s.place))
	routes.HandleFunc("GET /orders/{customer}/{number}", serveOrder(s.find))
	routes.HandleFunc("POST /orders/{customer}/{number}/refund", serveOrder(s.refund))
	routes.HandleFunc("GET /orders/{customer}", func(w http.ResponseWriter, r *http.Request) {
		orders, err := s.newest(r.Context(), r.PathValue("customer"))
		answer(w, orders, err)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		routes.ServeHTTP(w, r.WithContext(synod.WithTraceparent(r.Context(), r.Header.Get("traceparent"))))
	})
}

func (s shop) serveHold(w http.ResponseWriter, r *http.Request) {
	wanted := struct {
		order
		Seconds int
	}{Seconds: maxHoldSeconds}
	switch err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1024)).Decode(&wanted); {
	case err != nil || wanted.Item == "" || !customerName.MatchString(wanted.Customer):
		refuse(w, http.StatusBadRequest, "a hold needs an item, and a customer of letters and digits")
	case wanted.Quantity < 1 || wanted.Quantity > maxQuantity:
		refuse(w, http.StatusBadRequest, fmt.Sprint("the quantity must be from 1 to ", maxQuantity))
	case wanted.Seconds < 1 || wanted.Seconds > maxHoldSeconds:
		refuse(w, http.StatusBadRequest, fmt.Sprint("the seconds must be from 1 to ", maxHoldSeconds))
	default:
		o, err := s.hold(r.Context(), wanted.order, time.Duration(wanted.Seconds)*time.Second)
		if errors.Is(err, synod.ErrConditionFailed) {
			refuse(w, http.StatusConflict, "not enough in stock")
			return
		}
		answer(w, o, err)
	}
}

func serveOrder(action func(context.Context, string) (order, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		o, err := action(r.Context(), r.PathValue("customer")+"/"+r.PathValue("number"))
		answer(w, o, err)
	}
}

func answer(w http.ResponseWriter, body any, err error) {
	switch {
	case err == nil:
		respond(w, http.StatusOK, body)
	case errors.Is(err, synod.ErrOutcomeUnknown):
		refuse(w, http.StatusGatewayTimeout, "the request may have taken effect; try again")
	case errors.Is(err, synod.ErrNotFound):
		refuse(w, http.StatusNotFound, "no such item or order, or the hold has expired")
	case errors.Is(err, synod.ErrInvalid):
		refuse(w, http.StatusBadRequest, err.Error())
	case errors.Is(err, errNotPaid):
		refuse(w, http.StatusConflict, err.Error())
	default:
		log.Print(err)
		refuse(w, http.StatusServiceUnavailable, "the request had no effect; try again")
	}
}

func refuse(w http.ResponseWriter, status int, message string) {
	respond(w, status, map[string]string{"error": message})
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // The customer may have disconnected.
}
