/**
 * Hosts the production acceptor, proposer and learner of single-decree Paxos in the Lab.
 */
import { type Acceptor, acceptor, acceptorStep } from '../../../../core/protocols/paxos/acceptor.ts'
import type { Ballot } from '../../../../core/protocols/paxos/ballot.ts'
import { learner, learnerStep } from '../../../../core/protocols/paxos/multi-decree/learner.ts'
import {
  backoffMs,
  type Proposer,
  type ProposerStep,
  prepare,
  proposer,
  proposerStep,
} from '../../../../core/protocols/paxos/proposer.ts'
import { quorums } from '../../../../core/protocols/paxos/quorum.ts'
import type { SingleDecreeMessage } from '../../../../core/protocols/paxos/single-decree.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import { Outbox } from '../../world/outbox.ts'

export type Message = SingleDecreeMessage<string>

export interface PaxosView {
  readonly acceptor?: Acceptor<string>
  readonly proposer?: Proposer<string> | undefined
  readonly learned?: string | undefined
}

export interface PaxosDisk {
  readonly acceptor?: Acceptor<string>
  readonly round?: number
}

export const acceptors: readonly string[] = [...'abc']
export const formatBallot = ({ round, node }: Ballot): string =>
  round === 0 ? '–' : `${round}${node}`
const sizes = quorums(acceptors.length)
const retryMs = 120

export function acceptorMember({ id, disk }: MemberContext<PaxosDisk>): Member<PaxosView, Message> {
  const outbox = new Outbox<Message>()
  let state = disk.saved?.acceptor ?? acceptor<string>(id)
  return {
    receive(_, from, message) {
      if ('from' in message) return
      const { acceptor: next, persist, send } = acceptorStep(state, message)
      state = next
      if (persist) disk.saved = { acceptor: state }
      outbox.send(from, send)
      const ballot = formatBallot(message.ballot)
      const texts = {
        promise: [
          `${id} promises to ignore ballots below ${ballot}`,
          `${id} 承诺不再理会编号小于 ${ballot} 的提案`,
        ],
        accepted: [
          `${id} accepts ${state.accepted?.value} in ballot ${ballot}`,
          `${id} 在提案 ${ballot} 中接受了 ${state.accepted?.value}`,
        ],
        refused: [`${id} refuses ballot ${ballot}`, `${id} 拒绝了提案 ${ballot}`],
      } as const
      outbox.note({ kind: send.kind, text: texts[send.kind] })
    },
    tick() {},
    wakeAtMs: () => Infinity,
    take: () => outbox.take(),
    view: () => ({ acceptor: state }),
  }
}

export function proposerMember({
  id,
  disk,
  draws,
}: MemberContext<PaxosDisk>): Member<PaxosView, Message> {
  const outbox = new Outbox<Message>()
  let state: Proposer<string> | undefined
  let tally = learner<string>(sizes)
  let attempts = 0
  let retryAtMs = Infinity

  function apply({ proposer: next, persist, send }: ProposerStep<string>): void {
    state = next
    if (persist) disk.saved = { round: next.round }
    if (send) for (const to of acceptors) outbox.send(to, send)
    if (send?.kind !== 'accept' || send.value === next.wish) return
    outbox.note({
      kind: 'adopted',
      text: [
        `${id} wanted ${next.wish}, and must propose ${send.value}`,
        `${id} 本想提议 ${next.wish}，却必须改提 ${send.value}`,
      ],
    })
  }

  function begin(nowMs: number, from: Proposer<string>): void {
    apply(prepare(from))
    retryAtMs = nowMs + backoffMs(retryMs, attempts++, draws.fraction())
  }

  return {
    request(nowMs, _, value) {
      tally = learner(sizes)
      attempts = 0
      begin(nowMs, proposer(id, sizes, value, disk.saved?.round ?? 0))
    },
    receive(_, __, message) {
      if (state === undefined || tally.chosen || !('from' in message)) return
      apply(proposerStep(state, message))
      tally = learnerStep(tally, message)
      if (tally.chosen === undefined) return
      const { value } = tally.chosen
      retryAtMs = Infinity
      outbox.note({
        kind: 'learned',
        value,
        tone: 'ok',
        text: [`${id} learns that ${value} is chosen`, `${id} 得知 ${value} 已被选定`],
      })
    },
    tick(nowMs) {
      if (state && nowMs >= retryAtMs) begin(nowMs, state)
    },
    wakeAtMs: () => retryAtMs,
    take: () => outbox.take(),
    view: () => ({ proposer: state, learned: tally.chosen?.value }),
  }
}
