/**
 * Messages between the members of a group outside the consensus protocol: requests with a reply, and the packets of a protocol
 * that has no connections of its own.
 */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import {
  HoldfastError,
  isHoldfastError,
  type Outcome,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { openPeers } from '../../../../core/primitives/peers/peers.ts'
import type { Peers } from '../../../../core/primitives/peers/types.ts'
import {
  type CancellableWait,
  cancellableWait,
} from '../../../../core/protocols/hosts/raft/cancellable-wait.ts'
import type { Checkpoint } from './digests.ts'
import type { Definition } from './replica.ts'

export interface MemberDescription {
  readonly process: string
  /** A digest of the names of the group, its protocol and its founders. */
  readonly groupId: string
  readonly version: number
  readonly isRunning: boolean
  readonly port: LogPort | undefined
  /** The members as this process knows them. */
  readonly members?: readonly string[] | undefined
  /** Whether its Raft log has ever had an entry. */
  readonly hasLog?: boolean | undefined
  /** In the reply to `compare`. */
  readonly checkpoints?: readonly Checkpoint[] | undefined
}

export interface LogPort {
  readonly address: string
  /** The pre-shared key for TLS. It is only there if the node's `secrets` encrypt this message. */
  readonly key: string | undefined
}

/** It counts only while the members are `before`, so a late one cannot undo a later change. */
export interface Change {
  readonly before: readonly string[]
  readonly members: readonly string[]
}

export interface Handlers {
  describe(): MemberDescription
  compare(theirs: readonly Checkpoint[]): Promise<MemberDescription>
  change(change: Change): Promise<void>
}

export interface GroupPeers extends Pick<Peers<never>, 'self' | 'current' | 'hasList' | 'close'> {
  /** @returns `undefined` if no answer came within a second. */
  describe(to: string): Promise<MemberDescription | undefined>
  /** As `describe`, with the member's checkpoints at the positions of `own`. */
  compare(
    to: string,
    own: readonly Checkpoint[],
    timeoutMs: number,
  ): Promise<MemberDescription | undefined>
  change(to: string, change: Change, timeoutMs: number): Promise<unknown>
  /** The receivers of packets, by their address: `PORT/PROCESS`. */
  readonly ports: Map<string, (source: string, text: string) => void>
  post(source: string, target: string, text: string): void
}

type Failure = readonly [code: string, outcome: Outcome, message: string]
/** An empty one asks for a description. */
type Request = { readonly change?: Change; readonly checkpoints?: readonly Checkpoint[] }
type Message =
  | ({ readonly kind: 'request'; readonly id: string } & Request)
  | {
      readonly kind: 'reply'
      readonly id: string
      readonly value?: unknown
      readonly failure?: Failure
    }
  | {
      readonly kind: 'packet'
      readonly source: string
      readonly target: string
      readonly text: string
    }

export async function openGroupPeers(
  node: HoldfastNode,
  { kind, name }: Definition,
  handlers: Handlers,
): Promise<GroupPeers> {
  const requests = new Map<string, CancellableWait<unknown>>()
  const ports: GroupPeers['ports'] = new Map()
  const peers: Peers<Message> = await openPeers<Message>(node, {
    kind,
    name,
    transport: 'streams',
    receive(from, message) {
      if (message.kind === 'packet') ports.get(message.target)?.(message.source, message.text)
      else if (message.kind === 'request') void reply(from.address, message.id, message)
      else if (message.failure)
        requests.get(message.id)?.reject(new HoldfastError(...message.failure))
      else requests.get(message.id)?.resolve(message.value)
    },
  })

  async function reply(to: string, id: string, { change, checkpoints }: Request): Promise<void> {
    try {
      let value: unknown
      if (change) await handlers.change(change)
      else value = checkpoints ? await handlers.compare(checkpoints) : handlers.describe()
      peers.send(to, { kind: 'reply', id, value })
    } catch (error) {
      const code = isHoldfastError(error) ? error.code : 'outcome-unknown'
      peers.send(to, {
        kind: 'reply',
        id,
        failure: [code, outcomeOf(error), errorMessage(error)],
      })
    }
  }

  function request(to: string, body: Request, timeoutMs: number): Promise<unknown> {
    const id = node.runtime.random.id('consensus-request')
    const timeoutError = () => new OutcomeUnknownError(`"${to}" does not answer`)
    const wait = cancellableWait(node.runtime, { timeoutMs }, timeoutError, () =>
      requests.delete(id),
    )
    requests.set(id, wait)
    peers.send(to, { kind: 'request', id, ...body })
    return wait.promise
  }

  return {
    self: peers.self,
    current: peers.current,
    hasList: peers.hasList,
    ports,
    change: (to, change, timeoutMs) => request(to, { change }, timeoutMs),
    compare: (to, checkpoints, timeoutMs) =>
      (request(to, { checkpoints }, timeoutMs) as Promise<MemberDescription>).catch(
        () => undefined,
      ),
    describe: (to) => (request(to, {}, 1_000) as Promise<MemberDescription>).catch(() => undefined),
    post(source, target, text) {
      peers.send(target.slice(target.indexOf('/') + 1), { kind: 'packet', source, target, text })
    },
    close() {
      for (const wait of requests.values())
        wait.reject(new OutcomeUnknownError('this member stops'))
      return peers.close()
    },
  }
}
