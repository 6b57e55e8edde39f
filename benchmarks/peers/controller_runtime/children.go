package main

import (
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// The values of a widget's children. Each call returns a new map, because the client decodes responses into it.

func requests() corev1.ResourceList {
	return corev1.ResourceList{"cpu": resource.MustParse("100m"), "memory": resource.MustParse("128Mi")}
}

func limits() corev1.ResourceList {
	return corev1.ResourceList{"memory": resource.MustParse("256Mi")}
}

func labelsOf(widget *Widget) map[string]string {
	return map[string]string{"app.kubernetes.io/name": "widget", "app.kubernetes.io/instance": widget.Name}
}

func dataOf(widget *Widget) map[string]string {
	return map[string]string{"n": strconv.FormatInt(widget.Spec.N, 10), "image": widget.Spec.Image}
}
