package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

var shops = schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "shops"}

// runDynamic does all that a client does to one shop, and checks that an informer hears of each change, once.
func runDynamic() error {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		return err
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	heard := make(chan string, 100)
	if err := inform(ctx, client, heard); err != nil {
		return err
	}

	api := client.Resource(shops).Namespace("default")
	made, err := api.Create(ctx, &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "example.com/v1", "kind": "Shop",
		"metadata": map[string]any{"name": "dynamic"}, "spec": map[string]any{"size": int64(1)},
	}}, meta.CreateOptions{})
	if err != nil {
		return err
	}
	if err := expect(heard, "add 1 <nil>"); err != nil {
		return err
	}
	if err := unstructured.SetNestedField(made.Object, int64(2), "spec", "size"); err != nil {
		return err
	}
	if _, err = api.Update(ctx, made, meta.UpdateOptions{}); err != nil {
		return err
	}
	if err := expect(heard, "update 2 <nil>"); err != nil {
		return err
	}
	patch, _ := json.Marshal(map[string]any{"spec": map[string]any{"size": 3}})
	if _, err = api.Patch(ctx, "dynamic", types.MergePatchType, patch, meta.PatchOptions{}); err != nil {
		return err
	}
	if err := expect(heard, "update 3 <nil>"); err != nil {
		return err
	}
	patch, _ = json.Marshal(map[string]any{"status": map[string]any{"phase": "Open"}})
	if _, err = api.Patch(ctx, "dynamic", types.MergePatchType, patch, meta.PatchOptions{}, "status"); err != nil {
		return err
	}
	if err := expect(heard, "update 3 Open"); err != nil {
		return err
	}
	one, err := api.Get(ctx, "dynamic", meta.GetOptions{})
	if err != nil {
		return err
	}
	all, err := api.List(ctx, meta.ListOptions{})
	if err != nil {
		return err
	}
	if one.GetGeneration() != 3 || len(all.Items) != 1 {
		return fmt.Errorf("generation %d, %d objects", one.GetGeneration(), len(all.Items))
	}
	if err := api.Delete(ctx, "dynamic", meta.DeleteOptions{}); err != nil {
		return err
	}
	return expect(heard, "delete 3 Open")
}

func inform(ctx context.Context, client dynamic.Interface, heard chan<- string) error {
	factory := dynamicinformer.NewDynamicSharedInformerFactory(client, 0)
	informer := factory.ForResource(shops).Informer()
	tell := func(what string, object any) {
		shop := object.(*unstructured.Unstructured).Object
		size, _, _ := unstructured.NestedFieldNoCopy(shop, "spec", "size")
		phase, _, _ := unstructured.NestedFieldNoCopy(shop, "status", "phase")
		heard <- fmt.Sprintf("%s %v %v", what, size, phase)
	}
	_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(object any) { tell("add", object) },
		UpdateFunc: func(_, object any) { tell("update", object) },
		DeleteFunc: func(object any) { tell("delete", object) },
	})
	if err != nil {
		return err
	}
	factory.Start(ctx.Done())
	if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
		return fmt.Errorf("the informer does not synchronise")
	}
	return nil
}

func expect(heard <-chan string, wanted string) error {
	select {
	case found := <-heard:
		if found != wanted {
			return fmt.Errorf("heard %q instead of %q", found, wanted)
		}
		return nil
	case <-time.After(10 * time.Second):
		return fmt.Errorf("%q was not heard", wanted)
	}
}
