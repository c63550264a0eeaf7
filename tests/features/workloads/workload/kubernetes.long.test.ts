/** `toKubernetes()` against the schemas of Kubernetes. A live test, because they take long to load. */

import { holdfast } from 'holdfast'
import { autoscaler, cpuLoad, customLoad, queueLoad, workload } from 'holdfast/compute'
import { queue } from 'holdfast/messaging'
import { Deployment } from 'kubernetes-models/apps/v1/Deployment'
import { StatefulSet } from 'kubernetes-models/apps/v1/StatefulSet'
import { HorizontalPodAutoscaler } from 'kubernetes-models/autoscaling/v2/HorizontalPodAutoscaler'
import { PriorityClass } from 'kubernetes-models/scheduling.k8s.io/v1/PriorityClass'
import { expect, it, onTestFinished } from 'vitest'
import { parseAllDocuments } from 'yaml'

const kinds = { Deployment, StatefulSet, HorizontalPodAutoscaler, PriorityClass }

/** Kubernetes reads YAML 1.1, in which a bare `on` is true. */
function validated(yaml: string) {
  return parseAllDocuments(yaml, { version: '1.1' }).map((document) => {
    expect(document.errors).toEqual([])
    const value = document.toJS()
    new kinds[value.kind as keyof typeof kinds](value).validate()
    return value
  })
}

function idleNode() {
  const node = holdfast({ namespace: 'shop', observe: [] })
  onTestFinished(() => node.stop())
  return node
}

it('a workload with its priority and its autoscaler passes the schemas', () => {
  const node = idleNode()
  const resizer = workload(node, 'resizer', {
    command: ['node', '-e', 'a: "b"\n# $(HOME)', ''],
    copies: 3,
    priority: -5,
    health: { path: '/health', everyMs: 500 },
    needs: { cpu: 0.5, memoryMb: 256, labels: { on: 'yes' } },
  })
  const target = [
    queueLoad(queue(node, 'images'), { oldestMs: 1_500 }),
    cpuLoad({ share: 0.7 }),
    customLoad('visits', { read: () => 1, perCopy: 20 }),
  ]
  autoscaler(node, 'resizer', { workload: resizer, copiesMin: 0, copiesMax: 20, target })
  const yaml = resizer.toKubernetes({ image: 'shop:1' })
  const [priority, deployment, scaling] = validated(yaml)
  expect(deployment.spec.replicas).toBeUndefined()
  expect(deployment.spec.template.spec).toMatchObject({
    priorityClassName: priority.metadata.name,
    nodeSelector: { on: 'yes' },
    containers: [
      {
        image: 'shop:1',
        command: ['node', '-e', 'a: "b"\n# $$(HOME)', ''],
        resources: { requests: { cpu: '500m', memory: '256Mi' } },
      },
    ],
  })
  const metric = (name: string, matchLabels: object) => ({ name, selector: { matchLabels } })
  expect(scaling.spec).toMatchObject({
    scaleTargetRef: { kind: 'Deployment', name: 'resizer' },
    minReplicas: 1,
    maxReplicas: 20,
    metrics: [
      {
        external: {
          metric: metric('holdfast_queue_oldest_seconds', { queue: 'images' }),
          target: { value: '1500m' },
        },
      },

      { resource: { target: { averageUtilization: 70 } } },
      { external: { target: { averageValue: '20000m' } } },
    ],
  })
  expect(() => validated(yaml.replace('maxReplicas', 'maxCopies'))).toThrow('maxReplicas')
})

it('HL-3: a fenced workload is a StatefulSet', () => {
  const alone = workload(idleNode(), 'alone', { command: ['run'], copies: 1, fence: true })
  expect(validated(alone.toKubernetes())).toMatchObject([
    { kind: 'StatefulSet', spec: { replicas: 1 } },
  ])
})
