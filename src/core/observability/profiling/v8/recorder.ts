/**
 * Records a profile of this process with V8's sampling profilers. It opens no port, and is loaded at the first request.
 */

import type { Profiler, Runtime } from 'node:inspector'
import { Session } from 'node:inspector/promises'
import { LimitExceededError } from '../../../errors/errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { anySignal } from '../../../runtime/lifecycle/shared-signal.ts'
import { processWide } from '../../../runtime/modules/process-wide.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { type CallTree, type Frame, type ProfileKind, pruneFrames } from '../call-tree.ts'
import { parseProfileMs } from '../profile.ts'

const sampleEvery = { microseconds: 5_000, bytes: 65_536 }
const framesMax = 10_000
/** For the whole process: V8 has one heap sampler, and whoever stops it stops it for all. */
const recording = processWide('recorder.recording', () => new Set<ProfileKind>())

export async function record(
  node: HoldfastNode,
  kind: ProfileKind,
  input: unknown,
  signal: AbortSignal,
): Promise<CallTree> {
  const forMs = parseProfileMs(input ?? {})
  if (recording.has(kind)) {
    throw new LimitExceededError(`this process records a ${kind} profile already; wait for its end`)
  }
  const { clock, timers } = node.runtime
  const session = new Session()
  session.connect()
  recording.add(kind)
  try {
    const stop = await (kind === 'cpu' ? startCpu : startHeap)(session)
    const startedAtMs = clock.wallMs()
    const beganMs = clock.monotonicMs()
    await sleep(timers, forMs, { signal: anySignal([signal, node.signal]) })
    const durationMs = clock.monotonicMs() - beganMs
    return { kind, startedAtMs, durationMs, frames: pruneFrames(await stop(), framesMax) }
  } finally {
    // This also stops a profiler that still runs.
    session.disconnect()
    recording.delete(kind)
  }
}

type Stop = () => Promise<Frame[]>

async function startCpu(session: Session): Promise<Stop> {
  await session.post('Profiler.enable')
  await session.post('Profiler.setSamplingInterval', { interval: sampleEvery.microseconds })
  await session.post('Profiler.start')
  return async () => {
    const { nodes, samples = [], timeDeltas = [] } = (await session.post('Profiler.stop')).profile
    const byId = new Map(nodes.map((node) => [node.id, node]))
    const nanoseconds = new Map<number, number>()
    // The first interval is the start of the profiler itself.
    for (const [index, id] of [...samples.entries()].slice(1)) {
      nanoseconds.set(id, (nanoseconds.get(id) ?? 0) + Math.max(0, timeDeltas[index] ?? 0) * 1_000)
    }
    return flattenFrames(nodes[0] as Profiler.ProfileNode, ({ id, callFrame, children = [] }) => ({
      self: callFrame.functionName === '(idle)' ? 0 : (nanoseconds.get(id) ?? 0),
      children: children.flatMap((child) => byId.get(child) ?? []),
    }))
  }
}

async function startHeap(session: Session): Promise<Stop> {
  await session.post('HeapProfiler.startSampling', { samplingInterval: sampleEvery.bytes })
  return async () => {
    const { head } = (await session.post('HeapProfiler.stopSampling')).profile
    return flattenFrames(head, ({ selfSize, children }) => ({ self: selfSize, children }))
  }
}

function flattenFrames<Node extends { readonly callFrame: Runtime.CallFrame }>(
  root: Node,
  read: (node: Node) => { readonly self: number; readonly children: readonly Node[] },
): Frame[] {
  const frames: Frame[] = []
  const visit = (node: Node, parent: number): void => {
    const { functionName, url, lineNumber } = node.callFrame
    const { self, children } = read(node)
    const file = url.replace(/^file:\/\//, '').slice(-300)
    const line = lineNumber + 1
    // Tools merge functions of one name.
    const name = (functionName || `anonymous ${file.split('/').at(-1)}:${line}`).slice(0, 100)
    const index = frames.push({ parent, name, file, line, self }) - 1
    for (const child of children) visit(child, index)
  }
  visit(root, -1)
  return frames
}
