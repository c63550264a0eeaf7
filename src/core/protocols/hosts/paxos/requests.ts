/**
 * Handles client requests. The leader proposes a command each time it arrives, which `deduplication.ts` makes safe. A read
 * waits until the member has applied every completed command.
 */
import type { ConfigurationChange, PaxosInput, PaxosOutputs, Refusal } from '../../paxos/types.ts'
import { encode } from './codec.ts'
import type { ClientMessage, ClientReply, ClientRequest } from './types.ts'

export interface ClientRequests {
  onRequest(message: ClientMessage, source: string): void
  onApplied(respond: ClientReply | undefined): void
  /** Called after all chosen commands have been applied. */
  onOutputs(out: Pick<PaxosOutputs, 'reads' | 'refused'>): void
  change(change: ConfigurationChange): Refusal | undefined
}

export interface ClientRequestOptions {
  send(address: string | undefined, message: ClientReply): void
  leaderAddress(): string | undefined
  query(question: Uint8Array): Uint8Array
  input(input: PaxosInput): void
}

/** Beyond this limit, the oldest request is dropped and its client retries. */
const waitingMax = 10_000

export function clientRequests({
  send,
  leaderAddress,
  query,
  input,
}: ClientRequestOptions): ClientRequests {
  const waiting = new Map<string, { readonly address: string; readonly request: ClientRequest }>()
  let changeRefused: Refusal | undefined
  const changeId = 'a change of members'

  function respond(message: ClientReply): void {
    const pending = waiting.get(message.id)
    waiting.delete(message.id)
    if (pending !== undefined) send(pending.address, message)
  }

  return {
    onRequest(request, address) {
      const { id, kind } = request
      if (kind !== 'open' && kind !== 'do' && kind !== 'ask') return
      waiting.delete(id)
      waiting.set(id, { address, request })
      const [first] = waiting.keys()
      if (waiting.size > waitingMax && first !== undefined) waiting.delete(first)
      if (kind === 'ask') input({ kind: 'read', id })
      else input({ kind: 'propose', id, data: encode(request) })
    },
    onApplied(message) {
      if (message !== undefined) respond(message)
    },
    onOutputs({ reads, refused }) {
      for (const { id } of reads) {
        const request = waiting.get(id)?.request
        if (request?.kind !== 'ask') continue
        respond({ kind: 'done', id, answer: query(request.question) })
      }
      for (const { id, reason } of refused) {
        if (id === changeId) changeRefused = reason
        else respond({ kind: 'elsewhere', id, address: leaderAddress() })
      }
    },
    change(change) {
      changeRefused = undefined
      input({ kind: 'change', id: changeId, change })
      return changeRefused
    },
  }
}
