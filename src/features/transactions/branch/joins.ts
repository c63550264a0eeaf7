/**
 * The branches that a handler adds. Each is registered before it is called, so it always gets the decision.
 *
 * The handler may run again for one request, as when its database transaction is retried. A remote call cannot be rolled
 * back with it, so the joins are remembered by position: the nth join of a later run gets the result of the first run's
 * nth join. A run that joins other branches, or fewer, is an error.
 */
import { InvalidArgumentError, refuse, UnavailableError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  busyMsOf,
  isThrottled,
  rejectionOf,
} from '../../../core/primitives/remote-branch/failures.ts'
import { requireRemote } from '../../../core/primitives/remote-branch/require-remote.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { readReply } from '../remote/reply.ts'
import { bodyBytesMax, parseHttpUrl, toBody } from '../remote/wire.ts'
import type { Join, ReceivedCall } from './types.ts'

export interface Joins {
  /** Whether a join has not succeeded yet. */
  isPending(): boolean
  /** Rejects if any join does. */
  done(): Promise<unknown>
  /** Begins a run of the handler. A later run gets the outcomes of the earlier one's joins. */
  begin(): Join
  /** Call it when the handler has succeeded. */
  end(): void
}

/** A branch's id is that of its parent and two more digits. */
const joinsMax = 99
/** The pause before a callee that has answered `ongoing` is asked again. */
const ongoingMs = 100

export async function registerBranch(
  { runtime }: HoldfastNode,
  { call, context: { signal } }: ReceivedCall,
  fields: Readonly<Record<string, string>>,
): Promise<void> {
  const { coordinatorUrl, gid, protocol, timeoutMs } = call
  if (coordinatorUrl === undefined) {
    throw new InvalidArgumentError(
      'the caller takes no further branches; give its tcc or twoPhaseCommit the option joins',
    )
  }
  const url = parseHttpUrl('dtm', `${coordinatorUrl}/registerBranch`)
  const received = await runtime.network.request({
    method: 'POST',
    url: url.href,
    address: url.hostname,
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ gid, trans_type: protocol, ...fields }),
    answerBytesMax: bodyBytesMax,
    keepAlive: true,
    timeoutMs,
    signal,
  })
  const response = readReply(received, {
    address: url.origin,
    isMessage: false,
    inspectsBody: true,
    wallMs: runtime.clock.wallMs(),
    secrets: () => [url.search, url.pathname, coordinatorUrl],
  })
  if (response instanceof Error) throw response
  if (response.status === 'refused') throw refuse(response.reason)
  if (response.status === 'ongoing')
    throw new UnavailableError(`${url.origin} has not registered the branch`)
}

export function createJoins(node: HoldfastNode, received: ReceivedCall): Joins {
  const { call } = received
  const { signal } = received.context
  const { clock, timers } = node.runtime
  const endMs = clock.monotonicMs() + call.timeoutMs
  const joins: { readonly request: string; readonly result: Promise<unknown> }[] = []
  let succeeded = 0
  /** The joins of the handler's current run. */
  let count = 0
  /** Between `begin` and `end`. */
  let isOpen = false

  /** Registers a branch, and calls its first phase. The call is repeated while the callee is busy or has not finished. */
  async function add(
    remote: RemoteBranch,
    input: unknown,
    fields: Record<string, string>,
    branchId: string,
  ): Promise<unknown> {
    const register = (more?: Record<string, string>) =>
      registerBranch(node, received, { ...fields, branch_id: branchId, ...more })
    await register()
    let mayHaveApplied = false
    for (;;) {
      const timeoutMs = Math.max(1, endMs - clock.monotonicMs())
      let pauseMs = ongoingMs
      try {
        const response = await remote.send(node, { ...call, branchId, input, timeoutMs, signal })
        if (response.status === 'refused') throw refuse(response.reason, response.details)
        if (response.status === 'done') {
          succeeded += 1
          return response.result
        }
        mayHaveApplied = true
      } catch (error) {
        const status = rejectionOf(error)
        // Its rollback will be rejected too, and only Holdfast's coordinator, which sends an `id`, can be told why.
        if (status !== undefined && !mayHaveApplied && call.id)
          await register({ rejected_with: String(status) }).catch(() => {}) // the coordinator then reports the rollback's failure
        if (!isThrottled(error)) mayHaveApplied = true
        pauseMs = busyMsOf(error)
        const isCalleeBusy = pauseMs !== 0
        if (!isCalleeBusy || clock.monotonicMs() + pauseMs >= endMs) throw error
      }
      await sleep(timers, pauseMs, { signal })
    }
  }

  function join(remote: RemoteBranch, input: unknown = null): Promise<unknown> {
    const { protocol } = call
    if (!isOpen || (protocol !== 'tcc' && protocol !== 'xa'))
      throw invalidJoin('outside try and prepare')
    requireRemote('remote of join()', remote, protocol)
    if (count === joinsMax) throw invalidJoin(`more than ${joinsMax} times`)
    const data = toBody(input)
    const fields = registrationFields(remote, protocol, data)
    const request = JSON.stringify({ ...fields, data })
    const index = count
    count += 1
    const branchId = call.branchId + String(count).padStart(2, '0')
    joins[index] ??= { request, result: add(remote, JSON.parse(data), fields, branchId) }
    const { result, request: first } = joins[index]
    result.catch(() => {}) // `done` rejects, too
    if (first !== request) throw invalidJoin('with other arguments when the handler ran again')
    return result
  }

  return {
    isPending: () => succeeded < joins.length,
    done: () => Promise.all(joins.map(({ result }) => result)),
    begin() {
      count = 0
      isOpen = true
      return join as Join
    },
    end() {
      isOpen = false
      if (count < joins.length) throw invalidJoin('fewer times when the handler ran again')
    },
  }
}

/** What DTM's `registerBranch` needs to call the second phase. */
function registrationFields(
  remote: RemoteBranch,
  protocol: 'tcc' | 'xa',
  data: string,
): Record<string, string> {
  if (remote.urlOf === undefined)
    throw invalidJoin('with a branch that has no URL for the coordinator to call')
  if (protocol === 'tcc')
    return { data, confirm: remote.urlOf('tcc', 'confirm'), cancel: remote.urlOf('tcc', 'cancel') }
  const url = remote.urlOf('xa', 'commit')
  if (url === remote.urlOf('xa', 'rollback')) return { url }
  throw invalidJoin('with different URLs for commit and rollback')
}

const invalidJoin = (how: string) => new InvalidArgumentError(`join() was called ${how}`)
