//! What the cluster is made of, in which versions.

/// A program of the cluster, and how it is built.
pub(super) struct Recipe {
    /// The program's name.
    pub(super) name: &'static str,
    /// The Go package.
    pub(super) package: &'static str,
    /// Where its version comes from.
    pub(super) source: Source,
    /// What the linker is told besides to strip.
    pub(super) link: &'static str,
    /// The package of conda-forge that has it built, and is taken instead where it can be had.
    pub(super) built: Option<&'static str>,
}

/// Where a program's version comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// A folder of `tests/cluster` with a `go.mod`.
    Module(&'static str),
    /// A release, as its authors locked it.
    Release(&'static str),
}

/// A kubelet does not work with a control plane whose version it cannot parse, and a build from modules has none.
const VERSION: &str = "-X k8s.io/component-base/version.gitVersion=v1.36.3 \
                       -X k8s.io/component-base/version.gitMajor=1 \
                       -X k8s.io/component-base/version.gitMinor=36 \
                       -X k8s.io/component-base/version.gitTreeState=clean";

// Kubernetes as conda-forge has it: the version whose API the operator is compiled for, and older than the one built here.
const CLIENT: &str = "kubernetes-client=1.34.3";
const SERVER: &str = "kubernetes-server=1.34.3";
const NODE: &str = "kubernetes-node=1.34.3";

const fn kubernetes(name: &'static str, package: &'static str, built: &'static str) -> Recipe {
    Recipe { name, package, source: Source::Module("kubernetes"), link: VERSION, built: Some(built) }
}

const fn containerd(name: &'static str, package: &'static str) -> Recipe {
    Recipe { name, package, source: Source::Release("v2.4.2"), link: "", built: None }
}

const fn module(name: &'static str, package: &'static str) -> Recipe {
    Recipe { name, package, source: Source::Module(name), link: "", built: None }
}

/// Not of the cluster alone: the charts are checked with it. Never another version, which sets blank lines otherwise.
pub(super) const HELM: Recipe = Recipe {
    name: "helm",
    package: "helm.sh/helm/v4/cmd/helm",
    source: Source::Release("v4.3.1"),
    link: "",
    built: None,
};

/// Not of the cluster at all: what is written is checked with it against the schemas of Kubernetes.
pub(super) const KUBECONFORM: Recipe = Recipe {
    name: "kubeconform",
    package: "github.com/yannh/kubeconform/cmd/kubeconform",
    source: Source::Release("v0.8.0"),
    link: "",
    built: None,
};

/// A store that speaks S3, for archives to be tested with.
pub(super) const VERSITYGW: Recipe = Recipe {
    name: "versitygw",
    package: "github.com/versity/versitygw/cmd/versitygw",
    source: Source::Release("v1.8.0"),
    link: "",
    built: None,
};

/// All of the cluster. runc is not among them: Debian's has seccomp, one built like these has not.
pub(super) const RECIPES: &[Recipe] = &[
    kubernetes("kubectl", "k8s.io/kubernetes/cmd/kubectl", CLIENT),
    kubernetes("kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver", SERVER),
    kubernetes("kube-controller-manager", "k8s.io/kubernetes/cmd/kube-controller-manager", SERVER),
    kubernetes("kube-scheduler", "k8s.io/kubernetes/cmd/kube-scheduler", SERVER),
    kubernetes("kubelet", "k8s.io/kubernetes/cmd/kubelet", NODE),
    kubernetes("kube-proxy", "k8s.io/kubernetes/cmd/kube-proxy", NODE),
    containerd("containerd", "github.com/containerd/containerd/v2/cmd/containerd"),
    containerd("containerd-shim-runc-v2", "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2"),
    containerd("ctr", "github.com/containerd/containerd/v2/cmd/ctr"),
    module("etcd", "go.etcd.io/etcd/server/v3"),
    module("coredns", "."),
    module("provisioner", "."),
    module("pause", "."),
    module("policies", "."),
    HELM,
];
