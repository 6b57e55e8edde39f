package main

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	appsv1ac "k8s.io/client-go/applyconfigurations/apps/v1"
	corev1ac "k8s.io/client-go/applyconfigurations/core/v1"
	metav1ac "k8s.io/client-go/applyconfigurations/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// applyChildren writes a widget's children with server-side apply.
func applyChildren(ctx context.Context, c client.Client, widget *Widget) error {
	labels, owner := labelsOf(widget), ownerReference(widget)
	configMap := corev1ac.ConfigMap(widget.Name, widget.Namespace).
		WithLabels(labels).WithOwnerReferences(owner).WithData(dataOf(widget))
	service := corev1ac.Service(widget.Name, widget.Namespace).
		WithLabels(labels).WithOwnerReferences(owner).
		WithSpec(corev1ac.ServiceSpec().WithClusterIP(corev1.ClusterIPNone).WithSelector(labels).
			WithPorts(corev1ac.ServicePort().WithName("http").WithProtocol(corev1.ProtocolTCP).
				WithPort(80).WithTargetPort(intstr.FromString("http"))))
	container := corev1ac.Container().WithName("web").WithImage(widget.Spec.Image).
		WithPorts(corev1ac.ContainerPort().WithName("http").WithProtocol(corev1.ProtocolTCP).WithContainerPort(8080)).
		WithResources(corev1ac.ResourceRequirements().WithRequests(requests()).WithLimits(limits())).
		WithReadinessProbe(corev1ac.Probe().WithPeriodSeconds(5).
			WithHTTPGet(corev1ac.HTTPGetAction().WithPath("/healthz").WithPort(intstr.FromString("http"))))
	for _, variable := range widget.Spec.Env {
		container.WithEnv(corev1ac.EnvVar().WithName(variable.Name).WithValue(variable.Value))
	}
	deployment := appsv1ac.Deployment(widget.Name, widget.Namespace).
		WithLabels(labels).WithOwnerReferences(owner).
		WithSpec(appsv1ac.DeploymentSpec().WithReplicas(widget.Spec.Replicas).
			WithSelector(metav1ac.LabelSelector().WithMatchLabels(labels)).
			WithTemplate(corev1ac.PodTemplateSpec().WithLabels(labels).
				WithSpec(corev1ac.PodSpec().WithContainers(container))))
	for _, child := range []runtime.ApplyConfiguration{configMap, service, deployment} {
		if err := c.Apply(ctx, child, client.FieldOwner("widgets"), client.ForceOwnership); err != nil {
			return err
		}
	}
	return nil
}

func ownerReference(widget *Widget) *metav1ac.OwnerReferenceApplyConfiguration {
	return metav1ac.OwnerReference().
		WithAPIVersion("example.com/v1").WithKind("Widget").
		WithName(widget.Name).WithUID(widget.UID).
		WithController(true).WithBlockOwnerDeletion(true)
}
