/**
 * Sets of `schedules()` as providers. A set names its job or workflow, which any module may register, so it is defined only once
 * all providers exist.
 */
import type { DynamicModule } from '@nestjs/common'
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireObject, requireOptions, requireText } from '../../core/options/arguments.ts'
import { schedules } from '../../features/jobs/schedules/schedules.ts'
import type { Schedules } from '../../features/jobs/schedules/types.ts'
import { type Features, featuresToken, type SchedulesRegistration } from './features.ts'
import { getJobToken, getSchedulesToken, getWorkflowToken } from './tokens.ts'

class HoldfastSchedulesModule {}

export function schedulesModule(registrations: readonly SchedulesRegistration[]): DynamicModule {
  const providers = registrations.map((registration) => {
    requireObject('registration of schedules', registration)
    const { name, to, entries } = registration
    const provide = getSchedulesToken(name)
    requireText(`to of schedules "${name}"`, to, 200)
    requireOptions(`entries of schedules "${name}"`, entries)
    const useFactory = (features: Features) => createLazySet(features, registration)
    return { provide, inject: [featuresToken], useFactory }
  })
  const exports = providers.map(({ provide }) => provide)
  return { module: HoldfastSchedulesModule, providers, exports }
}

function createLazySet(
  features: Features,
  registration: SchedulesRegistration,
): Schedules<unknown> {
  features.schedules.push(registration)
  let instance: Schedules<unknown> | undefined
  const set = (): Schedules<unknown> => (instance ??= defineSet(features, registration))
  return {
    name: registration.name,
    set: async (key, schedule) => set().set(key, schedule),
    find: async (key) => set().find(key),
    delete: async (key) => set().delete(key),
    pause: async (...values) => set().pause(...values),
    resume: async (key) => set().resume(key),
    trigger: async (key) => set().trigger(key),
    list: (page) => set().list(page),
  }
}

const findTarget = (features: Features, name: string) =>
  features.jobs.get(name) ?? features.newestWorkflow(name)

function defineSet(features: Features, registration: SchedulesRegistration): Schedules<unknown> {
  const { name, to, entries: _, ...options } = registration
  const target = findTarget(features, to)
  if (target !== undefined) return schedules(features.node, name, { ...options, to: target })
  throw new ConfigurationError(
    `schedules "${name}" begin "${to}", which is not registered; import HoldfastModule.registerJob or registerWorkflow with that name`,
  )
}

/** @param tokens of all providers of the application. */
export async function defineSchedules(
  features: Features,
  tokens: ReadonlySet<unknown>,
): Promise<void> {
  for (const registration of features.schedules) {
    const { to, entries = {} } = registration
    const isRegistered = tokens.has(getJobToken(to)) || tokens.has(getWorkflowToken(to))
    // A test has replaced the job or workflow with a mock.
    if (isRegistered && findTarget(features, to) === undefined) continue
    const set = defineSet(features, registration)
    for (const [key, entry] of Object.entries(entries)) await set.set(key, entry)
  }
}
