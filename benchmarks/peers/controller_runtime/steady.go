package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

type childWriter func(context.Context, client.Client, *Widget) error

// SteadyReconciler keeps a ConfigMap, a Service, a Deployment and a status for each widget.
type SteadyReconciler struct {
	client.Client
	writeChildren childWriter
	delay         time.Duration
}

func completeSteady(widgets *builder.Builder, c client.Client, writeChildren childWriter) error {
	delay, err := strconv.Atoi(os.Getenv("BENCHMARK_DELAY_MS"))
	if err != nil {
		return err
	}
	return widgets.Owns(&corev1.ConfigMap{}).Owns(&corev1.Service{}).Owns(&appsv1.Deployment{}).
		Complete(&SteadyReconciler{c, writeChildren, time.Duration(delay) * time.Millisecond})
}

func (r *SteadyReconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	if r.delay > 0 {
		report(request.Name)
		time.Sleep(r.delay)
	}
	var widget Widget
	if err := r.Get(ctx, request.NamespacedName, &widget); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if err := r.writeChildren(ctx, r.Client, &widget); err != nil {
		return ctrl.Result{}, err
	}
	if widget.Status.ObservedGeneration != widget.Generation {
		// Unlike an update, a patch does not conflict when the cache lacks the previous run's status.
		patch := client.MergeFrom(widget.DeepCopyObject().(*Widget))
		widget.Status.ObservedGeneration = widget.Generation
		if err := r.Status().Patch(ctx, &widget, patch); err != nil {
			return ctrl.Result{}, err
		}
	}
	if r.delay == 0 {
		report(request.Name)
	}
	return ctrl.Result{}, nil
}

// report prints a run as observing.py does, with the same clock.
func report(name string) {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic(err)
	}
	fmt.Printf("seen %s %d.%09d\n", name, now.Sec, now.Nsec)
}
