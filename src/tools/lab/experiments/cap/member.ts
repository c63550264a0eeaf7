/**
 * Hosts the production keyspace machine in the Lab, as a replica with a disk or a client without one. A read requests the key
 * x at all four consistency levels at once.
 */

import { foundingState, keyspaceMachine } from '../../../../core/protocols/keyspace/keyspace.ts'
import type {
  Consistency,
  KeyspaceEvent,
  KeyspaceMessage,
  Request,
  Stored,
} from '../../../../core/protocols/keyspace/types.ts'
import { adapt } from '../../world/adapt.ts'
import type { Note, Text } from '../../world/appearance.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'

export interface CapView {
  readonly isCopy: boolean
  readonly value: string | undefined
  /** The results of its last read: a value, `''` for none, or one of the two symbols below. */
  readonly answers: Readonly<Partial<Record<Consistency, string>>>
}

export const waiting = '…'
export const refused = '✕'
export const replicas: readonly string[] = [...'abc']
export const levelNames: Readonly<Record<Consistency, Text>> = {
  linearizable: ['Linearizable', '线性一致'],
  causal: ['Causal', '因果一致'],
  session: ['Session', '会话一致'],
  eventual: ['Eventual', '最终一致'],
}
export const levels = Object.keys(levelNames) as readonly Consistency[]
const timing = { timeoutMs: 480, retryMs: 60, everyMs: 200 }

export function keyspaceMember({
  id,
  incarnation,
  disk,
}: MemberContext<Stored>): Member<CapView, KeyspaceMessage> {
  const isCopy = replicas.includes(id)
  const stored = isCopy ? (disk.saved ?? foundingState(replicas)) : undefined
  const machine = keyspaceMachine({
    ...timing,
    self: id,
    members: replicas,
    incarnation: `${id}${incarnation}`,
    stored,
    isDurable: isCopy,
  })
  const requests: Request[] = []
  let lastRead = 0
  let answers: CapView['answers'] = {}
  /** It reaches the disk at the next tick. */
  let pendingWrite: Stored | undefined

  function onEvent(event: KeyspaceEvent): Note | undefined {
    if (event.type === 'write') pendingWrite = event
    if (event.type !== 'answered') return undefined
    const request = requests[event.id] as Request
    if (request.value) return writeNote(id, request, event.status)
    if (event.id < lastRead) return undefined
    const value = event.status === 'ok' ? (event.values[0] ?? '') : refused
    answers = { ...answers, [request.consistency]: value }
    return readNote(id, request.consistency as Consistency, value)
  }

  return {
    ...adapt(machine, onEvent),
    wakeAtMs: () => (pendingWrite ? 0 : machine.wakeAtMs()),
    tick(nowMs) {
      if (pendingWrite) {
        const entries = new Map([...(disk.saved?.entries ?? []), ...pendingWrite.entries])
        disk.saved = { header: pendingWrite.header, entries: [...entries] }
        pendingWrite = undefined
        machine.written(nowMs)
      }
      machine.tick(nowMs)
    },
    request(nowMs, verb, value) {
      const send = (request: Request) => machine.request(nowMs, requests.push(request) - 1, request)
      if (verb === 'write') return send({ key: 'x', value, consistency: 'linearizable' })
      if (verb === 'other') return send({ key: 'y', value, consistency: 'causal' })
      lastRead = requests.length
      answers = Object.fromEntries(levels.map((level) => [level, waiting]))
      for (const consistency of levels) send({ key: 'x', consistency })
    },
    view: () => ({ isCopy, answers, value: machine.view().values.x?.[0] }),
  }
}

function writeNote(id: string, { key, value }: Request, status: string): Note {
  const what = `${key} = ${value}`
  if (status === 'ok')
    return {
      kind: `written ${key}`,
      value: value ?? '',
      tone: 'ok',
      text: [`${id} has written ${what}`, `${id} 写入了 ${what}`],
    }
  if (status === 'unknown')
    return {
      kind: status,
      tone: 'warn',
      text: [`The outcome of ${what} is unknown to ${id}`, `${id} 不知道 ${what} 是否生效`],
    }
  return {
    kind: status,
    tone: 'warn',
    text: [`Unavailable at ${id}: ${what} is not applied`, `${id} 处不可用：${what} 没有生效`],
  }
}

function readNote(id: string, level: Consistency, value: string): Note {
  const [english, chinese] = levelNames[level]
  if (value === refused)
    return {
      kind: 'unavailable',
      tone: 'warn',
      text: [`${english} read at ${id}: unavailable`, `${id} 的${chinese}读取：不可用`],
    }
  return {
    kind: level,
    value,
    text: [
      `${english} read at ${id}: ${value || 'nothing'}`,
      `${id} 的${chinese}读取：${value || '空值'}`,
    ],
  }
}
