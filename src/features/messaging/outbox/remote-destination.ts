/**
 * A remote branch as the destination of stored messages. Each is sent as the only branch of a DTM `msg` transaction.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, OutcomeUnknownError, refuse } from '../../../core/errors/errors.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { busyMsOf } from '../../../core/primitives/remote-branch/failures.ts'
import { deriveGid, toBranchId } from '../../../core/primitives/remote-branch/ids.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import { storedCanonicalJson } from '../../../core/values/canonical-json.ts'
import { senders } from '../dispatch/senders.ts'
import { Body, createPayloads } from '../queue/payloads.ts'
import type { Destination, RemoteSendOptions } from './destination.ts'

export interface RemoteDestination extends Destination<unknown> {
  /** Aborts the requests in flight. */
  abort(reason: Error): void
}

const timeoutMs = 30_000
/** The delay after a 425. It does not grow, because the service has not failed. */
const ongoingRetryMs = 2_000
const names = optionNames<RemoteSendOptions>({ id: true, key: true })

/** `send` throws a refusal if the service refuses. Every other failure of the request may pass. */
export function remoteDestination(
  node: HoldfastNode,
  kind: 'outbox' | 'transactional-message' | 'checked-message',
  name: string,
  remote: RemoteBranch<never>,
): RemoteDestination {
  const address = remote.addressOf('msg', 'action')
  const inFlight = new Set<AbortController>()

  async function request(input: unknown, id: string) {
    // A barrier outlives any deduplication window, so an id that is reused for another payload must not look like a repeat.
    // But a `checkBack` confirms every attempt with the id, also those whose work failed, so there they are all one message.
    const payload = kind === 'checked-message' ? '' : storedCanonicalJson('payload', input)
    const gid = deriveGid(node.namespace, kind, name, id, payload)
    const controller = new AbortController()
    inFlight.add(controller)
    try {
      return await remote.send(node, {
        protocol: 'msg',
        operation: 'action',
        gid,
        branchId: toBranchId(0),
        id: `${name}/${id}`,
        input: input as never,
        timeoutMs,
        signal: controller.signal,
      })
    } catch (cause) {
      const retryAfterMs = busyMsOf(cause)
      const details = retryAfterMs > 0 ? { retryAfterMs } : {}
      throw new OutcomeUnknownError(errorMessage(cause), { cause, details })
    } finally {
      inFlight.delete(controller)
    }
  }

  const destination: RemoteDestination = {
    name: address,
    async send(payload, { id = '' } = {}) {
      if (payload instanceof Body)
        throw refuse('it was stored for a queue or topic with a version or codec')
      const response = await request(payload, id)
      if (response.status === 'done') return { id }
      if (response.status === 'refused') throw refuse(response.reason, response.details)
      throw new OutcomeUnknownError(`${address} has not finished message "${id}" yet`, {
        details: { retryAfterMs: ongoingRetryMs },
      })
    },
    abort(reason) {
      for (const controller of inFlight) controller.abort(reason)
    },
  }
  const owner = `${kind === 'outbox' ? kind : 'transactional message'} "${name}"`
  senders.set(destination, {
    payloads: createPayloads(owner, {}),
    isForOthers: () => true,
    optionNames: names,
    checkOptions(options) {
      for (const option of ['delayMs', 'urgent', 'coalesce', 'throttle', 'headers'] as const) {
        if (!options[option]) continue
        throw new InvalidArgumentError(
          `a message for ${address} has ${option}, which needs a queue; expected only id and key`,
        )
      }
    },
  })
  return destination
}
