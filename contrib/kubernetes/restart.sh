#!/bin/sh
# Restarts the members one at a time, and stops if a member is unavailable. Arguments, such as --namespace, are
# passed to kubectl.
set -eu

replicas=$(kubectl "$@" get statefulset/kvd --output 'jsonpath={.spec.replicas}')
namespace=$(kubectl "$@" get statefulset/kvd --output 'jsonpath={.metadata.namespace}')

wait_for_all() {
  kubectl "$@" wait statefulset/kvd --for="jsonpath={.status.availableReplicas}=$replicas" --timeout=10m
}

for ordinal in $(seq $((replicas - 1)) -1 0); do
  pod=kvd-$ordinal
  echo "waiting for all members to be available before restarting $pod"
  wait_for_all "$@"
  old=$(kubectl "$@" get "pod/$pod" --output 'jsonpath={.metadata.uid}')
  # Unlike a deletion, an eviction is rejected if it would exceed the PodDisruptionBudget.
  printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"}}' "$pod" |
    kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" --filename - > /dev/null
  new=$old
  while [ "${new:-$old}" = "$old" ]; do
    sleep 2
    new=$(kubectl "$@" get "pod/$pod" --ignore-not-found --output 'jsonpath={.metadata.uid}')
  done
  kubectl "$@" wait "pod/$pod" --for=condition=Ready --timeout=10m
done
wait_for_all "$@"
