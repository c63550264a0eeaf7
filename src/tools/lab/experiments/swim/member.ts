/**
 * Hosts the production SWIM machine in the Lab.
 */
import type {
  DetectorEvent,
  MemberState,
} from '../../../../core/protocols/failure-detection/types.ts'
import type { SwimMessage } from '../../../../core/protocols/swim/message.ts'
import { Swim, type SwimView } from '../../../../core/protocols/swim/swim.ts'
import { adapt } from '../../world/adapt.ts'
import type { Note } from '../../world/appearance.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import { Outbox } from '../../world/outbox.ts'
import { alive, type Scene } from '../../world/scene.ts'

export const group: readonly string[] = [...'abcdef']

/** What the other living members believe about this one. */
export function perceivedStates(
  scene: Scene<SwimView>,
  id: string,
): readonly (MemberState | undefined)[] {
  return alive(scene)
    .filter((other) => other.id !== id)
    .map(({ view }) => view.members.find(({ process }) => process === id)?.state)
}

export function swimMember({
  id,
  nowMs,
  draws,
}: MemberContext<unknown>): Member<SwimView, SwimMessage> {
  const members = group.map((name) => [name, 0, 'alive', name, null, ''] as const)
  const machine = new Swim(nowMs, {
    process: id,
    everyMs: 200,
    members,
    random: () => draws.fraction(),
  })
  const outbox = new Outbox<SwimMessage>()
  return {
    ...adapt(machine, (event) => toNote(id, event), outbox),
    view: () => machine.view(),
    receive(atMs, from, message) {
      const { probing } = machine.view()
      machine.receive(atMs, from, message)
      if (probing === from || machine.view().probing === probing) return
      outbox.note({
        kind: 'relayed',
        tone: 'ok',
        text: [
          `${id} reaches ${probing} through ${from}`,
          `${id} 通过 ${from} 联系上了 ${probing}`,
        ],
      })
    },
  }
}

function toNote(id: string, event: DetectorEvent): Note | undefined {
  if (event.kind !== 'changed') return undefined
  const { process: other, state: kind, incarnation } = event.member
  if (other === id)
    return {
      kind: 'refuted',
      tone: 'ok',
      text: [
        `${id} refutes: alive, incarnation ${incarnation}`,
        `${id} 反驳：我还活着，化身号 ${incarnation}`,
      ],
    }
  if (kind === event.before?.state) return undefined
  if (kind === 'alive')
    return { kind, text: [`${id} sees ${other} alive again`, `${id} 得知 ${other} 仍然存活`] }
  if (kind === 'suspect')
    return { kind, tone: 'warn', text: [`${id} suspects ${other}`, `${id} 怀疑 ${other}`] }
  return { kind, tone: 'bad', text: [`${id} declares ${other} dead`, `${id} 判定 ${other} 已死亡`] }
}
