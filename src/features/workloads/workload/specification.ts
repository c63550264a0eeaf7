/**
 * The specification of a workload says what each replica runs and needs. It is validated where it is defined, and again by the
 * agent that reads it from the store.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireLength,
  requireList,
  requireNumber,
  requireObject,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'

export interface Resources {
  /** CPU cores, counted in thousandths. Range: 0 to 10_000. */
  readonly cpu?: number
  /** Memory in MiB. Range: 0 to 100_000_000. */
  readonly memoryMb?: number
  /**
   * An agent must have every label that a workload needs, with the same value. Range: 20 labels; keys and values of 1 to
   * 63 characters.
   */
  readonly labels?: Readonly<Record<string, string>>
}

/**
 * Any response means that the replica is alive, and a status below 400 means that it is ready. A 503 for a missing database
 * therefore causes no restart.
 */
export interface HealthCheck {
  /**
   * Requested over HTTP at the `PORT` in the replica's environment: at 127.0.0.1 by an agent, and at the pod's address by
   * Kubernetes. Range: up to 200 characters, starting with `/`.
   */
  readonly path: string
  /** The interval between checks, and the timeout of each. Range: 100 to 3_600_000. */
  readonly everyMs: number
  /**
   * How long a new replica may take to answer for the first time. Range: 0 to 3_600_000.
   * @defaultValue 60_000
   */
  readonly startMs?: number
}

export interface ReplicaOptions {
  /** The program and its arguments. No shell interprets them. Range: 1 to 100 words, 2_000 characters in all. */
  readonly command: readonly string[]
  /** The resources that each replica reserves on its agent. They are not enforced. */
  readonly needs?: Resources
  /** An HTTP health check. Without one, a replica is ready after running for one second. */
  readonly health?: HealthCheck
  /**
   * When capacity is short, replicas of a lower priority are preempted. Range: -1_000_000 to 1_000_000.
   * @defaultValue 0
   */
  readonly priority?: number
  /**
   * With `true`, a replica is dead before its replacement starts, so it is killed when its agent cannot reach the store.
   * With `false` it keeps running, and there may be extra replicas for a while.
   * @defaultValue `false`
   */
  readonly fence?: boolean
  /**
   * The grace period between SIGTERM and SIGKILL. Range: 0 to 86_400_000.
   * @defaultValue 10_000
   */
  readonly drainMs?: number
  /**
   * How long the first replica of a rolling update must stay ready before old replicas are replaced. Range: 0 to 3_600_000.
   * @defaultValue 10_000
   */
  readonly steadyMs?: number
}

export interface Specification extends Required<Omit<ReplicaOptions, 'health' | 'steadyMs'>> {
  readonly needs: Required<Resources>
  readonly health?: Required<HealthCheck>
  /** Absent by default, so that a specification that was stored without it keeps its revision. */
  readonly steadyMs?: number
}

export const defaultSteadyMs = 10_000

/** The limits of a namespace, which let the plan fit into one record. */
export const limits = { workloadsMax: 100, copiesMax: 1_000, agentsMax: 500 } as const

/** @param of such as `of the workload "resizer"`. @throws {InvalidArgumentError} */
export function toSpecification(of: string, options: ReplicaOptions): Specification {
  requireObject(`options ${of}`, options, ['command'])
  const { command, health, priority = 0, fence = false, drainMs = 10_000, steadyMs } = options
  requireCommand(`command ${of}`, command)
  requireResources('needs', of, options.needs)
  requireInteger(`priority ${of}`, priority, -1_000_000, 1_000_000)
  requireBoolean(`fence ${of}`, fence)
  requireInteger(`drainMs ${of}`, drainMs, 0, 86_400_000)
  if (steadyMs !== undefined) requireInteger(`steadyMs ${of}`, steadyMs, 0, 3_600_000)
  requireOptions(`health ${of}`, health)
  const { cpu = 0, memoryMb = 0, labels = {} } = options.needs ?? {}
  const specification = {
    command,
    needs: { cpu, memoryMb, labels },
    priority,
    fence,
    drainMs,
    ...(steadyMs !== undefined && { steadyMs }),
  }
  if (health === undefined) return specification
  const { path, everyMs, startMs = 60_000 } = health
  requirePattern(`health.path ${of}`, path, /^\/[!-~]{0,199}$/, 'a path such as "/health"')
  requireInteger(`health.everyMs ${of}`, everyMs, 100, 3_600_000)
  requireInteger(`health.startMs ${of}`, startMs, 0, 3_600_000)
  return { ...specification, health: { path, everyMs, startMs } }
}

export function requireCommand(subject: string, command: readonly string[]): void {
  requireList(subject, command, 100)
  requireText(`first word of the ${subject}`, command[0] as string, 2_000)
  for (const [index, word] of command.entries()) {
    requirePattern(`word ${index + 1} of the ${subject}`, word, /^[^\0]*$/, 'a text without U+0000')
  }
  requireLength(subject, command.join(' '), 2_000)
}

export function requireResources(
  option: string,
  of: string,
  resources: Resources | undefined,
): void {
  requireOptions(`${option} ${of}`, resources)
  const { cpu = 0, memoryMb = 0, labels = {} } = resources ?? {}
  requireNumber(`${option}.cpu ${of}`, cpu, 0, 10_000)
  requireInteger(`${option}.memoryMb ${of}`, memoryMb, 0, 100_000_000)
  requireOptions(`${option}.labels ${of}`, labels)
  requireInteger(`number of ${option}.labels ${of}`, Object.keys(labels).length, 0, 20)
  for (const [key, value] of Object.entries(labels)) {
    requireText(`a key in ${option}.labels ${of}`, key, 63)
    requireText(`${option}.labels.${key} ${of}`, value, 63)
  }
}

export function requirePattern(
  subject: string,
  value: string,
  pattern: RegExp,
  expected: string,
): void {
  if (typeof value === 'string' && pattern.test(value)) return
  throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected ${expected}`)
}

/** Commands, word for word. A last word `*` stands for any further words. */
export type AllowList = readonly (readonly string[])[]

export function isAllowed(allow: AllowList, command: readonly string[]): boolean {
  return allow.some((words) => {
    const isOpen = words.at(-1) === '*'
    if (!isOpen && words.length !== command.length) return false
    return (isOpen ? words.slice(0, -1) : words).every((word, index) => word === command[index])
  })
}
