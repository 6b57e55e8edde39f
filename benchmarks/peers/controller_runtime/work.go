package main

import (
	"context"

	corev1ac "k8s.io/client-go/applyconfigurations/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// WorkReconciler writes a ConfigMap and a status for each widget.
type WorkReconciler struct {
	client.Client
}

func (r *WorkReconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	var widget Widget
	if err := r.Get(ctx, request.NamespacedName, &widget); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	child := corev1ac.ConfigMap(widget.Name, widget.Namespace).
		WithOwnerReferences(ownerReference(&widget)).WithData(dataOf(&widget))
	if err := r.Apply(ctx, child, client.FieldOwner("widgets"), client.ForceOwnership); err != nil {
		return ctrl.Result{}, err
	}
	widget.Status.ObservedGeneration = widget.Generation
	return ctrl.Result{}, r.Status().Update(ctx, &widget)
}
