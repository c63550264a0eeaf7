/**
 * A plan lists the services that `holdfast up` supervises, with their entry points and instance counts. It is plain data that
 * a JavaScript module exports as `plan`.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireText } from '../../../core/options/arguments.ts'
import { type DriverNames, defaultDriver, selectablePorts } from './driver-names.ts'

export interface Plan {
  /** The display name of the system. */
  readonly name: string
  /** Services start in this order and stop in reverse, so list dependencies first. */
  readonly services: readonly ServicePlan[]
  /**
   * The service that handles HTTP. `holdfast up` proxies the requests that it does not handle itself to an instance of this
   * service. Each instance reports its HTTP address when it is ready.
   */
  readonly front: string
  /** The path of a page of the front service, such as `/shop`. It is printed, and the console links to it. */
  readonly page?: string
  /**
   * Drivers that can be chosen with `--leases`, `--registry`, `--records`, `--queues` and `--otherwise` beside `sqlite`,
   * by name, and the services that each of them needs. These run only if their driver is chosen; they start before all
   * others and stop after them.
   */
  readonly drivers?: Readonly<Record<string, readonly ServicePlan[]>>
  /** The URL schemes of the servers that can be selected, such as `redis` and `postgres`. */
  readonly engines?: readonly string[]
}

export interface ServicePlan {
  /** Lower-case letters, digits and dashes; instances are called `name-1`, `name-2`, … */
  readonly name: string
  /** The JavaScript file that runs one instance, relative to the plan. It calls `serviceProcess` from `holdfast/cli`. */
  readonly entry: string
  /** The number of instances, from 1 to 100. */
  readonly instances: number
}

/** The plan with the services that the chosen drivers need. @throws {InvalidArgumentError} */
export function withDrivers(plan: Plan, names: DriverNames): Plan {
  const { drivers = {}, engines = [] } = plan
  const driverNames = [defaultDriver, ...Object.keys(drivers)]
  for (const port of ['otherwise', ...selectablePorts] as const) {
    const name = names[port]
    if (driverNames.includes(name) || engines.some((engine) => name.startsWith(`${engine}://`)))
      continue
    const offered = [...driverNames, ...engines.map((engine) => `${engine}://…`)].join(', ')
    throw new InvalidArgumentError(`--${port} is "${name}"; plan "${plan.name}" offers ${offered}`)
  }
  const chosen = [...new Set(selectablePorts.map((port) => names[port]))]
  const needed = chosen.flatMap((name) => (Object.hasOwn(drivers, name) ? drivers[name] : []) ?? [])
  return { ...plan, services: [...needed, ...plan.services] }
}

/** Checks a plan and applies `--instances order=3,inventory=1`. @throws {InvalidArgumentError} */
export function resolvePlan(plan: Plan, instances: string | undefined): Plan {
  requireText('plan name', plan.name, 100)
  if (!Array.isArray(plan.services) || plan.services.length === 0) {
    throw new InvalidArgumentError(`plan "${plan.name}" has no services`)
  }
  if (plan.page !== undefined && !/^\/\w[\w/.-]*$/.test(plan.page)) {
    throw new InvalidArgumentError(`page is "${plan.page}"; expected a path such as /shop`)
  }
  const counts = parseInstances(instances)
  const names = new Set(plan.services.map(({ name }) => name))
  for (const name of [...counts.keys(), plan.front]) {
    if (names.has(name)) continue
    throw new InvalidArgumentError(
      `service "${name}" is not in the plan; it has ${[...names].join(', ')}`,
    )
  }
  if (names.size < plan.services.length) {
    throw new InvalidArgumentError(`plan "${plan.name}" names a service twice`)
  }
  const services = plan.services.map((service) => {
    if (!/^[a-z][a-z0-9-]{0,39}$/.test(service.name)) {
      throw new InvalidArgumentError(
        `service name "${service.name}" is not valid; expected lower-case letters, digits and dashes`,
      )
    }
    const count = counts.get(service.name) ?? service.instances
    requireInteger(`instances of ${service.name}`, count, 1, 100)
    return { ...service, instances: count }
  })
  return { ...plan, services }
}

function parseInstances(text: string | undefined): Map<string, number> {
  const counts = new Map<string, number>()
  for (const part of (text ?? '').split(',').filter((piece) => piece !== '')) {
    const [, name, count] = /^([a-z0-9-]+)=(\d+)$/.exec(part) ?? []
    if (name === undefined || count === undefined) {
      throw new InvalidArgumentError(
        `--instances has "${part}"; expected service=number,service=number`,
      )
    }
    counts.set(name, Number(count))
  }
  return counts
}
