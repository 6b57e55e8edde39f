package main

import (
	"context"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clientgo "k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

const finalizer = "example.com/manager"

// Shop is the custom resource of the tests, as a Go program has it.
type Shop struct {
	meta.TypeMeta   `json:",inline"`
	meta.ObjectMeta `json:"metadata,omitempty"`
	Spec            struct {
		Size  int32  `json:"size"`
		Color string `json:"color,omitempty"`
	} `json:"spec"`
	Status struct {
		Size int32 `json:"size,omitempty"`
	} `json:"status,omitempty"`
}

// ShopList is what a list of them is decoded into.
type ShopList struct {
	meta.TypeMeta `json:",inline"`
	meta.ListMeta `json:"metadata,omitempty"`
	Items         []Shop `json:"items"`
}

func (s *Shop) DeepCopyObject() runtime.Object {
	made := *s
	s.ObjectMeta.DeepCopyInto(&made.ObjectMeta)
	return &made
}

func (s *ShopList) DeepCopyObject() runtime.Object {
	made := *s
	made.Items = make([]Shop, len(s.Items))
	for i := range s.Items {
		made.Items[i] = *s.Items[i].DeepCopyObject().(*Shop)
	}
	return &made
}

type reconciler struct{ client.Client }

// Reconcile makes a ConfigMap and a Deployment for each shop, and says so in its status.
func (r *reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	shop := &Shop{}
	if err := r.Get(ctx, request.NamespacedName, shop); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if !shop.DeletionTimestamp.IsZero() {
		controllerutil.RemoveFinalizer(shop, finalizer)
		return ctrl.Result{}, r.Update(ctx, shop)
	}
	if controllerutil.AddFinalizer(shop, finalizer) {
		return ctrl.Result{}, r.Update(ctx, shop)
	}
	name := meta.ObjectMeta{Name: shop.Name, Namespace: shop.Namespace}
	settings := &core.ConfigMap{ObjectMeta: name}
	_, err := controllerutil.CreateOrUpdate(ctx, r.Client, settings, func() error {
		settings.Data = map[string]string{"color": shop.Spec.Color}
		return controllerutil.SetControllerReference(shop, settings, r.Scheme())
	})
	if err != nil {
		return ctrl.Result{}, err
	}
	web := &apps.Deployment{ObjectMeta: name}
	_, err = controllerutil.CreateOrUpdate(ctx, r.Client, web, func() error {
		labels := map[string]string{"shop": shop.Name}
		web.Spec.Replicas = &shop.Spec.Size
		web.Spec.Selector = &meta.LabelSelector{MatchLabels: labels}
		web.Spec.Template.Labels = labels
		web.Spec.Template.Spec.Containers = []core.Container{{Name: "web", Image: "example/web:1"}}
		return controllerutil.SetControllerReference(shop, web, r.Scheme())
	})
	if err != nil || shop.Status.Size == shop.Spec.Size {
		return ctrl.Result{}, err
	}
	shop.Status.Size = shop.Spec.Size
	return ctrl.Result{}, r.Status().Update(ctx, shop)
}

// runManager reconciles until it is told to stop.
func runManager() error {
	ctrl.SetLogger(zap.New())
	scheme := runtime.NewScheme()
	if err := clientgo.AddToScheme(scheme); err != nil {
		return err
	}
	version := schema.GroupVersion{Group: "example.com", Version: "v1"}
	scheme.AddKnownTypes(version, &Shop{}, &ShopList{})
	meta.AddToGroupVersion(scheme, version)
	manager, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{
		Scheme:                        scheme,
		LeaderElection:                true,
		LeaderElectionID:              "shops.example.com",
		LeaderElectionNamespace:       "default",
		LeaderElectionReleaseOnCancel: true,
		Metrics:                       server.Options{BindAddress: "0"},
	})
	if err != nil {
		return err
	}
	err = ctrl.NewControllerManagedBy(manager).For(&Shop{}).Owns(&core.ConfigMap{}).Owns(&apps.Deployment{}).
		Complete(&reconciler{manager.GetClient()})
	if err != nil {
		return err
	}
	return manager.Start(ctrl.SetupSignalHandler())
}
