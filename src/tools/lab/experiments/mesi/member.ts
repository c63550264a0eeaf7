/**
 * Hosts the production cache controller and directory of MESI in the Lab, for one key.
 */
import { MesiCache } from '../../../../core/protocols/mesi/cache.ts'
import { MesiDirectory } from '../../../../core/protocols/mesi/directory.ts'
import type { CacheEvent, LineState, MesiMessage } from '../../../../core/protocols/mesi/types.ts'
import { adapt } from '../../world/adapt.ts'
import type { Note } from '../../world/appearance.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'

export interface MesiView {
  /** `expired` means that the cache has the line, but its lease has ended. */
  readonly state: LineState | 'expired' | 'directory'
  readonly value: string | undefined
  readonly isAsking?: boolean
}

type MesiMember = Member<MesiView, MesiMessage<string>>

export const caches: readonly string[] = [...'abc']
const key = 'x'
const leaseMs = 480
const retryMs = 100

export function cacheMember({ id, incarnation, nowMs }: MemberContext<unknown>): MesiMember {
  const machine = new MesiCache<string>({
    incarnation: `${id}${incarnation}`,
    candidates: ['d'],
    retryMs,
  })
  let tickedMs = nowMs
  let requests = 0
  const isLeased = () => tickedMs < machine.view().leasedUntilMs
  return {
    ...adapt(machine, (event) => toNote(id, event)),
    // An early tick is harmless, and lets the diagram show when the lease ends.
    wakeAtMs: () =>
      Math.min(machine.wakeAtMs(), isLeased() ? machine.view().leasedUntilMs : Infinity),
    tick(atMs) {
      tickedMs = atMs
      machine.tick(atMs)
    },
    request(atMs, verb, value) {
      if (verb === 'read') machine.get(atMs, `read ${++requests}`, key)
      else machine.set(atMs, `write ${++requests}`, key, value)
    },
    view() {
      const { state = 'I', value, wants } = machine.view().lines[0] ?? {}
      const isAsking = wants !== undefined
      return state === 'I'
        ? { state, value: undefined, isAsking }
        : { state: isLeased() ? state : 'expired', value, isAsking }
    },
  }
}

export function directoryMember({ incarnation, nowMs }: MemberContext<unknown>): MesiMember {
  const machine = new MesiDirectory<string>({ epoch: `d${incarnation}`, leaseMs, retryMs })
  // The previous directory's leases must expire first. In production, a lock ensures that.
  const openAtMs = incarnation === 1 ? 0 : nowMs + leaseMs
  return {
    ...adapt(machine, (event) =>
      event.kind === 'expired'
        ? {
            kind: event.kind,
            tone: 'warn',
            text: [
              `d has waited out the lease of ${event.cache}`,
              `d 等到了 ${event.cache} 的租约到期`,
            ],
          }
        : undefined,
    ),
    receive(atMs, from, message) {
      if (atMs >= openAtMs) machine.receive(atMs, from, message)
    },
    view: () => ({ state: 'directory', value: machine.view().lines[0]?.value }),
  }
}

function toNote(id: string, event: CacheEvent<string>): Note | undefined {
  if (event.kind !== 'answered') return undefined
  const { value = '' } = event
  if (event.id.startsWith('write'))
    return {
      kind: 'written',
      value,
      tone: 'ok',
      text: [`${id} has written ${value}`, `${id} 写入了 ${value}`],
    }
  return {
    kind: 'got',
    value,
    tone: 'ok',
    text: [`${id} reads ${value || 'nothing'}`, `${id} 读到${value ? ` ${value}` : '空值'}`],
  }
}
