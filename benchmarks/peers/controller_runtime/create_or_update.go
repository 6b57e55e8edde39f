package main

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
)

// createOrUpdateChildren writes those of a widget's children that differ from the cache.
// It keeps or repeats the server's defaults, which would otherwise cause an update in every run.
func createOrUpdateChildren(ctx context.Context, c client.Client, widget *Widget) error {
	labels := labelsOf(widget)
	write := func(child client.Object, mutate func()) error {
		child.SetName(widget.Name)
		child.SetNamespace(widget.Namespace)
		_, err := controllerutil.CreateOrUpdate(ctx, c, child, func() error {
			child.SetLabels(labels)
			mutate()
			return controllerutil.SetControllerReference(widget, child, c.Scheme())
		})
		return err
	}
	var configMap corev1.ConfigMap
	if err := write(&configMap, func() { configMap.Data = dataOf(widget) }); err != nil {
		return err
	}
	var service corev1.Service
	if err := write(&service, func() {
		service.Spec.ClusterIP = corev1.ClusterIPNone
		service.Spec.Selector = labels
		service.Spec.Ports = []corev1.ServicePort{
			{Name: "http", Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromString("http")},
		}
	}); err != nil {
		return err
	}
	var deployment appsv1.Deployment
	return write(&deployment, func() {
		deployment.Spec.Replicas = &widget.Spec.Replicas
		deployment.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
		template := &deployment.Spec.Template
		template.Labels = labels
		if len(template.Spec.Containers) == 0 {
			template.Spec.Containers = []corev1.Container{{Name: "web"}}
		}
		mutateContainer(&template.Spec.Containers[0], widget)
	})
}

func mutateContainer(container *corev1.Container, widget *Widget) {
	container.Image = widget.Spec.Image
	container.Ports = []corev1.ContainerPort{{Name: "http", Protocol: corev1.ProtocolTCP, ContainerPort: 8080}}
	container.Env = nil
	for _, variable := range widget.Spec.Env {
		container.Env = append(container.Env, corev1.EnvVar{Name: variable.Name, Value: variable.Value})
	}
	container.Resources.Requests, container.Resources.Limits = requests(), limits()
	if container.ReadinessProbe == nil {
		container.ReadinessProbe = &corev1.Probe{}
	}
	container.ReadinessProbe.PeriodSeconds = 5
	container.ReadinessProbe.HTTPGet = &corev1.HTTPGetAction{
		Path: "/healthz", Port: intstr.FromString("http"), Scheme: corev1.URISchemeHTTP,
	}
}
