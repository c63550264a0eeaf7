/**
 * Injection tokens, and the decorators that inject by them.
 */
import { requireText } from '../../core/options/arguments.ts'
import { load } from './packages.ts'

/** The injection token of the node: `@Inject(HOLDFAST_NODE)`. Override it with `testNode()` in tests. */
export const HOLDFAST_NODE: symbol = Symbol.for('holdfast.node')

/** The injection token of the module's options. Override it in tests if its factory must not run. */
export const HOLDFAST_OPTIONS: symbol = Symbol.for('holdfast.options')

export type FeatureKind = 'queue' | 'job' | 'workflow'

export function tokenOf(kind: FeatureKind, name: string): string {
  requireText(`name of the ${kind}`, name, 200)
  return `holdfast ${kind} "${name}"`
}

/** The injection token of a queue that `HoldfastModule.registerQueue` has registered. */
export function getQueueToken(name: string): string {
  return tokenOf('queue', name)
}

/** The injection token of a job that `HoldfastModule.registerJob` has registered. */
export function getJobToken(name: string): string {
  return tokenOf('job', name)
}

/** The injection token of a registered workflow. Without `version`, it is the newest of its registration. */
export function getWorkflowToken(name: string, version?: number): string {
  return tokenOf('workflow', name) + (version === undefined ? '' : ` version ${version}`)
}

/** The injection token of a set that `HoldfastModule.registerSchedules` has registered. */
export function getSchedulesToken(name: string): string {
  requireText('name of the schedules', name, 80)
  return `holdfast schedules "${name}"`
}

/** Injects `Schedules` that this module has registered or imports. */
export function InjectSchedules(name: string): PropertyDecorator & ParameterDecorator {
  return injectToken(getSchedulesToken(name))
}

/** Injects a `Queue` that this module has registered or imports. */
export function InjectQueue(name: string): PropertyDecorator & ParameterDecorator {
  return injectToken(getQueueToken(name))
}

/** Injects a `Job` that this module has registered or imports. */
export function InjectJob(name: string): PropertyDecorator & ParameterDecorator {
  return injectToken(getJobToken(name))
}

/** Injects a `Workflow` that this module has registered or imports. */
export function InjectWorkflow(
  name: string,
  version?: number,
): PropertyDecorator & ParameterDecorator {
  return injectToken(getWorkflowToken(name, version))
}

const injectToken = (token: string): PropertyDecorator & ParameterDecorator =>
  load('@nestjs/common').Inject(token)
