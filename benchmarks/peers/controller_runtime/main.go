// Run a controller-runtime operator. The arguments are the operator's name and the namespace to watch.
package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"

	"github.com/go-logr/logr/funcr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
)

// A stale cache and a shutdown during a run cause these errors in any operator.
var expected = regexp.MustCompile("already exists|has been modified|context canceled")

func logError(_, text string) {
	if !expected.MatchString(text) {
		println(text)
	}
}

func run() error {
	ctrl.SetLogger(funcr.New(logError, funcr.Options{Verbosity: -1}))
	scheme := runtime.NewScheme()
	if err := clientgoscheme.AddToScheme(scheme); err != nil {
		return err
	}
	version := schema.GroupVersion{Group: "example.com", Version: "v1"}
	scheme.AddKnownTypes(version, &Widget{}, &WidgetList{})
	metav1.AddToGroupVersion(scheme, version)
	// Its client does not throttle itself: GetConfig leaves that to the server.
	config, err := ctrl.GetConfig()
	if err != nil {
		return err
	}
	manager, err := ctrl.NewManager(config, ctrl.Options{
		Scheme:  scheme,
		Cache:   cache.Options{DefaultNamespaces: map[string]cache.Config{os.Args[2]: {}}},
		Metrics: server.Options{BindAddress: "0"},
	})
	if err != nil {
		return err
	}
	parallel, err := strconv.Atoi(os.Getenv("BENCHMARK_PARALLEL"))
	if err != nil {
		return err
	}
	widgets := ctrl.NewControllerManagedBy(manager).
		For(&Widget{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		WithOptions(controller.Options{MaxConcurrentReconciles: parallel})
	switch os.Args[1] {
	case "work":
		err = widgets.Complete(&WorkReconciler{manager.GetClient()})
	case "steady":
		err = completeSteady(widgets, manager.GetClient(), applyChildren)
	case "steady-create-or-update":
		err = completeSteady(widgets, manager.GetClient(), createOrUpdateChildren)
	default:
		err = fmt.Errorf("unknown operator %q", os.Args[1])
	}
	if err != nil {
		return err
	}
	return manager.Start(ctrl.SetupSignalHandler())
}

func main() {
	if err := run(); err != nil {
		println(err.Error())
		os.Exit(1)
	}
}
