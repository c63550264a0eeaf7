/**
 * An endpoint pool picks the endpoints of one service for `upstream`, `client` and the gateway. A pick narrows by release,
 * then by health and preference, and the balancer chooses among the rest.
 */
import type { Balancer } from '../balancing/balancer.ts'
import type { Subset } from '../discovery/subset.ts'
import type { Endpoint } from '../endpoint.ts'
import { type ReleasePicker, releasePicker } from '../rollout/release-picker.ts'
import type { CallerNode } from '../rollout/split-follower.ts'
import { type HealthyPickerOptions, healthyPicker } from './healthy-picker.ts'

export interface EndpointView {
  readonly instance: string
  readonly address: string
  readonly state: string
  /** Why it gets no calls, or would get none if enough others were healthy. */
  readonly reason?: string
}

export interface EndpointPool extends ReleasePicker {
  /** For the console: at most a hundred. */
  states(): readonly EndpointView[]
}

export type EndpointPoolOptions = HealthyPickerOptions &
  CallerNode & {
    /** The name under which the endpoints are registered and rolled out. Default `service`. */
    readonly registeredAs?: string | undefined
    /** The source of the endpoints, if it needs to know which of them fail. */
    readonly subset?: Subset
  }

const shownMax = 100

export function endpointPool(balancer: Balancer, options: EndpointPoolOptions): EndpointPool {
  const picker = releasePicker(
    options,
    options.registeredAs ?? options.service,
    (isCanary) => healthyPicker(balancer.picker(options.runtime), { ...options, isCanary }),
    { hasChecks: options.checks !== undefined },
  )
  function viewOf({ id, instance, address }: Endpoint): EndpointView {
    const state = picker.stateOf(id) ?? 'draining'
    const reason = picker.reasonOf(id)
    return { instance, address, state, ...(reason !== undefined && { reason }) }
  }
  function states(): readonly EndpointView[] {
    const views = picker.listed().map(viewOf)
    if (views.length <= shownMax) return views
    return views.sort((a, b) => Number('reason' in b) - Number('reason' in a)).slice(0, shownMax)
  }
  const replaceFailing = options.subset?.replaceFailing
  if (replaceFailing !== undefined) {
    const { pick } = picker
    const isFailing = (id: string): boolean => picker.reasonOf(id) !== undefined
    picker.pick = (...call) => {
      replaceFailing(isFailing)
      return pick(...call)
    }
  }
  return Object.assign(picker, { states })
}
