/**
 * Causal consistency of registers: a process that sees an effect also sees its cause. The happens-before relation consists of
 * program order and reads-from, and is stored as a vector clock per step. The check looks for the bad patterns of plain causal
 * consistency from "On verifying causal consistency" (Bouajjani et al., POPL 2017). It is complete if every value is written
 * once.
 */
import type { Value } from '../history.ts'
import { type CheckReport, createFindings } from './findings.ts'

export interface CausalStep {
  readonly process: number | string
  readonly type: 'read' | 'write'
  readonly key: string
  /** For a read, `null` means that the key was never written. */
  readonly value: Value
}

/**
 * The kinds of violation:
 * - `thin air`: a read returned a value that was never written.
 * - `cycle`: a step happens before itself.
 * - `overwritten`: a read returned a value that was overwritten in its causal past.
 * - `unwritten`: a read returned nothing despite a write in its causal past.
 */
export type CausalFinding = 'thin air' | 'cycle' | 'overwritten' | 'unwritten'

interface Node extends CausalStep {
  readonly lane: number
  /** From 1, within its process. */
  readonly index: number
  writer?: Node
  /** The vector clock: for each process, the number of its steps up to and including this one. */
  clock?: Int32Array
}

/**
 * Checks causal consistency, in time proportional to steps × processes.
 * @param history steps in the order in which each process took them
 * @throws RangeError a value was written twice, so a read does not identify its writer
 */
export function checkCausal(history: readonly CausalStep[]): CheckReport<CausalFinding> {
  const found = createFindings<CausalFinding>()
  const lanes = groupByProcess(history)
  const nodes = lanes.flat()
  const writers = new Map<string, Node>()
  for (const node of nodes) {
    if (node.type !== 'write') continue
    if (writers.has(nameOf(node))) throw new RangeError(`${nameOf(node)} was written twice`)
    writers.set(nameOf(node), node)
  }
  for (const node of nodes) {
    if (node.type !== 'read' || node.value === null) continue
    const writer = writers.get(nameOf(node))
    if (writer !== undefined) node.writer = writer
    else found.add('thin air', `${nameOf(node)} was read and never written`)
  }
  if (!assignClocks(lanes, nodes.length)) {
    found.add('cycle', 'some steps come before themselves')
    return found.report(true)
  }
  const writes = writesByKey(nodes)
  for (const node of nodes) {
    if (node.type === 'read') checkRead(node, writes, found.add)
  }
  return found.report(nodes.some(({ type }) => type === 'read'))
}

function groupByProcess(history: readonly CausalStep[]): Node[][] {
  const lanes = new Map<number | string, Node[]>()
  for (const step of history) {
    const steps = lanes.get(step.process) ?? []
    if (steps.length === 0) lanes.set(step.process, steps)
    const lane = steps[0]?.lane ?? lanes.size - 1
    steps.push({ ...step, lane, index: steps.length + 1 })
  }
  return [...lanes.values()]
}

function nameOf({ key, value }: CausalStep): string {
  return `${key} = ${typeof value} ${String(value)}`
}

/** Assigns vector clocks in causal order. Returns false if a cycle prevents that. */
function assignClocks(lanes: readonly (readonly Node[])[], count: number): boolean {
  const next = lanes.map(() => 0)
  let done = 0
  for (let progress = true; progress;) {
    progress = false
    lanes.forEach((steps, lane) => {
      for (let node = steps[next[lane] ?? 0]; node !== undefined; node = steps[next[lane] ?? 0]) {
        if (node.writer !== undefined && node.writer.clock === undefined) return
        const clock = Int32Array.from(steps[node.index - 2]?.clock ?? new Int32Array(lanes.length))
        node.writer?.clock?.forEach((seen, other) => {
          clock[other] = Math.max(seen, clock[other] ?? 0)
        })
        clock[lane] = node.index
        node.clock = clock
        next[lane] = node.index
        done += 1
        progress = true
      }
    })
  }
  return done === count
}

/** Groups the writes by key and then by process, in program order. */
function writesByKey(nodes: readonly Node[]): Map<string, Map<number, Node[]>> {
  const writes = new Map<string, Map<number, Node[]>>()
  for (const node of nodes) {
    if (node.type !== 'write') continue
    const keyWrites = writes.get(node.key) ?? new Map<number, Node[]>()
    writes.set(node.key, keyWrites)
    const laneWrites = keyWrites.get(node.lane)
    if (laneWrites === undefined) keyWrites.set(node.lane, [node])
    else laneWrites.push(node)
  }
  return writes
}

/** Checks only the last visible write of each process, which reveals any violation that an earlier one would. */
function checkRead(
  read: Node,
  writes: ReadonlyMap<string, ReadonlyMap<number, readonly Node[]>>,
  add: (kind: CausalFinding, words: string) => void,
): void {
  const { writer, clock, key, value } = read
  if (writer === undefined && value !== null) return
  for (const [lane, laneWrites] of writes.get(key) ?? []) {
    const visibleCount = clock?.[lane] ?? 0
    const last = lastWriteUpTo(laneWrites, visibleCount)
    if (last === undefined || last === writer) continue
    const subject = `process ${read.process} read ${nameOf(read)}`
    if (writer === undefined) add('unwritten', `${subject}, and knew ${nameOf(last)}`)
    else if ((last.clock?.[writer.lane] ?? 0) >= writer.index) {
      add('overwritten', `${subject}, and knew that ${nameOf(last)} came after it`)
    }
  }
}

function lastWriteUpTo(laneWrites: readonly Node[], index: number): Node | undefined {
  let low = 0
  let high = laneWrites.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((laneWrites[middle]?.index ?? 0) <= index) low = middle + 1
    else high = middle
  }
  return laneWrites[low - 1]
}
