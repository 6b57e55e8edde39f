import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.Namespaced;
import io.fabric8.kubernetes.api.model.ObjectMeta;
import io.fabric8.kubernetes.client.CustomResource;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.Watcher;
import io.fabric8.kubernetes.client.WatcherException;
import io.fabric8.kubernetes.model.annotation.Group;
import io.fabric8.kubernetes.model.annotation.Version;
import io.javaoperatorsdk.operator.Operator;
import io.javaoperatorsdk.operator.api.reconciler.Cleaner;
import io.javaoperatorsdk.operator.api.reconciler.Context;
import io.javaoperatorsdk.operator.api.reconciler.DeleteControl;
import io.javaoperatorsdk.operator.api.reconciler.Reconciler;
import io.javaoperatorsdk.operator.api.reconciler.UpdateControl;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** The Java clients that tests run: `client` does all that a client does to one shop, `operator` reconciles shops. */
public class Clients {
  public static class Spec {
    public int size;
    public String color;
  }

  public static class Status {
    public int size;
  }

  @Group("example.com")
  @Version("v1")
  public static class Shop extends CustomResource<Spec, Status> implements Namespaced {}

  public static void main(String[] arguments) throws Exception {
    if (arguments[0].equals("operator")) {
      operate();
    } else {
      try (KubernetesClient client = new KubernetesClientBuilder().build()) {
        use(client);
      }
    }
  }

  static void use(KubernetesClient client) throws Exception {
    BlockingQueue<String> heard = new LinkedBlockingQueue<>();
    var shops = client.resources(Shop.class).inNamespace("default");
    var watch = shops.watch(new Watcher<Shop>() {
      public void eventReceived(Action action, Shop shop) {
        heard.add(action + " " + shop.getSpec().size + " " + (shop.getStatus() == null ? 0 : shop.getStatus().size));
      }

      public void onClose(WatcherException cause) {
        heard.add("closed by " + cause);
      }
    });
    Shop shop = new Shop();
    shop.setMetadata(new ObjectMeta());
    shop.getMetadata().setName("java");
    shop.setSpec(new Spec());
    shop.getSpec().size = 1;
    shop = shops.resource(shop).create();
    expect(heard, "ADDED 1 0");
    shop.getSpec().size = 2;
    shop = shops.resource(shop).update();
    expect(heard, "MODIFIED 2 0");
    shop = shops.withName("java").edit(found -> {
      found.getSpec().size = 3;
      return found;
    });
    expect(heard, "MODIFIED 3 0");
    shop.setStatus(new Status());
    shop.getStatus().size = 3;
    shops.resource(shop).patchStatus();
    expect(heard, "MODIFIED 3 3");
    shop.getSpec().color = "red";
    shop.getMetadata().setManagedFields(null);
    shop.getMetadata().setResourceVersion(null);
    shops.resource(shop).forceConflicts().serverSideApply();
    expect(heard, "MODIFIED 3 3");
    check(shops.list().getItems().size() == 1 && shops.withName("java").get().getSpec().color.equals("red"));
    shops.withName("java").delete();
    expect(heard, "DELETED 3 3");
    watch.close();
  }

  static void expect(BlockingQueue<String> heard, String wanted) throws Exception {
    String found = heard.poll(10, TimeUnit.SECONDS);
    if (!wanted.equals(found)) {
      throw new IllegalStateException("heard " + found + " instead of " + wanted);
    }
  }

  static void check(boolean isTrue) {
    if (!isTrue) {
      throw new IllegalStateException("an object is not what it was made to be");
    }
  }

  /** Makes a ConfigMap for each shop, and says so in its status. */
  public static class ShopReconciler implements Reconciler<Shop>, Cleaner<Shop> {
    public UpdateControl<Shop> reconcile(Shop shop, Context<Shop> context) {
      var settings = new ConfigMapBuilder()
          .withNewMetadata().withName(shop.getMetadata().getName()).withNamespace("default").endMetadata()
          .withData(Map.of("color", String.valueOf(shop.getSpec().color)))
          .build();
      settings.addOwnerReference(shop);
      context.getClient().resource(settings).serverSideApply();
      shop.setStatus(new Status());
      shop.getStatus().size = shop.getSpec().size;
      return UpdateControl.patchStatus(shop);
    }

    public DeleteControl cleanup(Shop shop, Context<Shop> context) {
      return DeleteControl.defaultDelete();
    }
  }

  static void operate() throws Exception {
    Operator operator = new Operator();
    operator.register(new ShopReconciler());
    operator.start();
    System.out.println("ready");
    System.in.read();  // until whoever started this is done
    operator.stop();
    System.exit(0);  // some threads of the client would go on
  }
}
