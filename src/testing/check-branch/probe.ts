/**
 * One transaction of a branch check: sends its requests, and compares what `read` sees.
 */
import { inspect, isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../core/errors/errors.ts'
import { toBranchId } from '../../core/primitives/remote-branch/ids.ts'
import type { BranchCaller, BranchOperation } from '../../core/primitives/remote-branch/types.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import type { BranchViolation, CheckBranchOptions } from './types.ts'

export interface ProbeContext extends Required<CheckBranchOptions<unknown>> {
  readonly caller: BranchCaller
  readonly coordinatorUrl: string | undefined
  /** The transactions whose second phase has not begun. */
  readonly undecided: Set<string>
}

export class ViolationFound extends Error {
  readonly violation: BranchViolation

  constructor(violation: BranchViolation) {
    super(violation.message)
    this.violation = violation
  }
}

/** A correct service may fail one of two concurrent requests, as after a deadlock. */
const failuresMax = 6
const retryMs = 20
export const show = (value: unknown): string => inspect(value, { breakLength: Infinity, depth: 5 })

export class Probe {
  readonly gid: string
  readonly first: BranchOperation
  readonly isXa: boolean
  /** The index of the branch that gets the requests. */
  branch = 0
  readonly #context: ProbeContext
  readonly #log: string[] = []
  readonly #requests: Promise<unknown>[] = []
  #mayHaveArrived = false

  constructor(context: ProbeContext) {
    this.#context = context
    this.gid = Buffer.from(context.caller.runtime.random.bytes('gid', 16)).toString('hex')
    this.first = context.protocol === 'tcc' ? 'try' : 'action'
    this.isXa = context.protocol === 'xa'
    context.undecided.add(this.gid)
  }

  /** Sends one request. Never rejects. */
  send(operation: BranchOperation): Promise<'done' | 'refused' | 'ongoing' | 'failed'> {
    const { remote, caller, protocol, input, timeoutMs, coordinatorUrl, undecided } = this.#context
    const { gid } = this
    if (operation !== this.first) undecided.delete(gid)
    const index = this.#log.push(operation) - 1
    const branchId = toBranchId(this.branch)
    const request = remote
      .send(caller, {
        protocol,
        operation,
        gid,
        branchId,
        id: `check/${gid}`,
        input,
        timeoutMs,
        coordinatorUrl,
      })
      .then(
        (response) => {
          const { status } = response
          if (status !== 'done')
            this.#log[index] +=
              status === 'refused' ? ` (refused: ${response.reason})` : ' (ongoing)'
          return status
        },
        (error: unknown) => {
          this.#mayHaveArrived ||= outcomeOf(error) === 'unknown'
          this.#log[index] += ` (${errorMessage(error)})`
          return 'failed' as const
        },
      )
    this.#requests.push(request)
    return request
  }

  /** Retries as a coordinator does. */
  async retry(operation: BranchOperation): ReturnType<Probe['send']> {
    const { clock } = this.#context.caller.runtime
    const endMs = clock.monotonicMs() + this.#context.timeoutMs
    for (let attempt = 1; ; attempt += 1) {
      const status = await this.send(operation)
      if (status === 'done' || status === 'refused') return status
      if (attempt >= failuresMax && (status === 'failed' || clock.monotonicMs() > endMs))
        return status
      await this.pause(Math.min(retryMs * attempt ** 2, 1_000))
    }
  }

  async complete(operation: BranchOperation): Promise<void> {
    if ((await this.retry(operation)) !== 'done') this.fail('response', `${operation} must succeed`)
  }

  /** The first phase of a new branch. Its failure is no violation, but ends the check. */
  async begin(): Promise<void> {
    const status = await this.retry(this.first)
    if (status === 'done') return
    const message = `checkBranch() needs an input that the service accepts ten times, but got: ${this.#log.at(-1)}`
    if (status === 'refused') throw new InvalidArgumentError(message)
    throw new (
      status === 'ongoing' || this.#mayHaveArrived ? OutcomeUnknownError : UnavailableError
    )(message)
  }

  pause(durationMs: number): Promise<void> {
    return sleep(this.#context.caller.runtime.timers, durationMs)
  }

  /** Waits for all requests in flight. */
  async settle(): Promise<void> {
    await Promise.all(this.#requests)
  }

  /** A copy, because `read` may return an object that the service changes. */
  async read(): Promise<unknown> {
    return structuredClone(await this.#context.read())
  }

  async expect(expected: unknown, kind: BranchViolation['kind']): Promise<void> {
    const actual = await this.read()
    if (!isDeepStrictEqual(actual, expected))
      this.fail(kind, `read() returned ${show(actual)}; expected ${show(expected)}`)
  }

  async expectChange(before: unknown, hint: string): Promise<unknown> {
    const after = await this.read()
    if (isDeepStrictEqual(before, after))
      this.fail('no-effect', `read() still returned ${show(before)}; ${hint}`)
    return after
  }

  fail(kind: BranchViolation['kind'], detail: string): never {
    throw new ViolationFound({
      kind,
      gid: this.gid,
      message: `after ${this.#log.join(', ')}: ${detail}`,
    })
  }
}
