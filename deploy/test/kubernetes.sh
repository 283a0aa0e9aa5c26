# shellcheck shell=bash
# A Kubernetes control plane on loopback, without a kubelet. Its controllers create the pods, which stay Pending.

# start_kubernetes FOLDER: its processes are jobs of this shell, and kubectl and helm use it from then on.
start_kubernetes() {
    local folder=$1 token=$RANDOM$RANDOM$RANDOM$RANDOM etcd=http://127.0.0.1:23790 port=16443
    conda_tool etcd 3.4.16
    conda_tool kube-apiserver 1.34.3 kubernetes-server
    conda_tool kube-controller-manager 1.34.3 kubernetes-server
    conda_tool kubectl 1.34.3 kubernetes-client
    conda_tool helm 4.2.0 kubernetes-helm
    mkdir "$folder"
    openssl genrsa -out "$folder/accounts.key" 2048
    kubernetes_server=https://127.0.0.1:$port
    echo "$token" >"$folder/token"
    echo "$token,admin,admin,system:masters" >"$folder/tokens.csv"
    etcd --data-dir "$folder/etcd" --listen-client-urls "$etcd" --advertise-client-urls "$etcd" \
        --listen-peer-urls http://127.0.0.1:23800 >"$folder/etcd.log" 2>&1 &
    kube-apiserver --etcd-servers "$etcd" --cert-dir "$folder" --bind-address 127.0.0.1 --advertise-address 127.0.0.1 \
        --secure-port "$port" --endpoint-reconciler-type none --authorization-mode RBAC --token-auth-file "$folder/tokens.csv" \
        --service-account-issuer "$kubernetes_server" --service-account-key-file "$folder/accounts.key" \
        --service-account-signing-key-file "$folder/accounts.key" >"$folder/apiserver.log" 2>&1 &

    export KUBECONFIG=$folder/config KUBECACHEDIR=$folder/cache HELM_DRIVER=secret
    unset "${!HELM_KUBE@}" HELM_NAMESPACE
    kubectl config set-cluster test --server "$kubernetes_server" --certificate-authority "$folder/apiserver.crt"
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context test --cluster test --user admin --namespace test
    kubectl config use-context test
    eventually kubectl get --raw /readyz
    kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false \
        --controllers statefulset,job,serviceaccount,garbagecollector,disruption >"$folder/controllers.log" 2>&1 &

    kubectl create namespace test
    kubectl label namespace test pod-security.kubernetes.io/enforce=restricted
}
