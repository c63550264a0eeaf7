/**
 * A metric of the user's own, which goes wherever those of Holdfast go: to Prometheus, to OpenTelemetry, or nowhere.
 */
import { requireNode, requireNumber, requireOptions, requireText } from '../../options/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Labels } from '../observer.ts'

/** One name is a counter or a histogram: use one of the two methods. Numbers are 0 or more. */
export interface Metric {
  /** Adds to a counter. */
  add(by: number, labels?: Labels): void
  /** Records a value in a histogram. */
  record(value: number, labels?: Labels): void
}

/**
 * Defines a counter or histogram of your own, which goes to the node's observers. End the name with its unit: in
 * Prometheus, `pricingMs` becomes `holdfast_pricing_seconds`.
 *
 * @example
 * metric(node, 'couponsUsed').add(1, { kind: 'spring' })
 * metric(node, 'pricingMs').record(12)
 */
export function metric(node: HoldfastNode, name: string): Metric {
  requireNode(node)
  requireText('name of the metric', name, 200)
  const subject = `value of the metric "${name}"`
  function check(value: number, labels: Labels | undefined): void {
    requireNumber(subject, value, 0, Number.MAX_SAFE_INTEGER)
    // Among labels, `signal` is a name like any other.
    if (typeof labels?.signal !== 'string') requireOptions('labels', labels)
  }
  return {
    add(by, labels) {
      check(by, labels)
      node.observer.count(name, labels, by)
    },
    record(value, labels) {
      check(value, labels)
      node.observer.measure(name, value, labels)
    },
  }
}
