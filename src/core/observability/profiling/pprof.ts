/**
 * Encodes a call tree as a gzipped pprof file, in Node and in the console's page alike.
 */
import { type FunctionInput, Profile, StringTable } from 'pprof-format'
import { type CallTree, stackOf } from './call-tree.ts'

const sampleTypes = { cpu: ['cpu', 'nanoseconds'], heap: ['inuse_space', 'bytes'] } as const

export async function pprofOf(tree: CallTree): Promise<Uint8Array<ArrayBuffer>> {
  const { kind, frames, startedAtMs, durationMs } = tree
  const stringTable = new StringTable()
  const text = (value: string): number => stringTable.dedup(value)
  const functions = new Map<string, FunctionInput & { id: number; startLine: number }>()
  const ids = frames.map(({ name, file, line }) => {
    const key = JSON.stringify([name, file, line])
    const id = functions.get(key)?.id ?? functions.size + 1
    functions.set(key, { id, name: text(name), filename: text(file), startLine: line })
    return id
  })
  const [type, unit] = sampleTypes[kind]
  const valueType = { type: text(type), unit: text(unit) }
  const encoded = await new Profile({
    stringTable,
    sampleType: [valueType],
    periodType: valueType,
    timeNanos: BigInt(Math.round(startedAtMs)) * 1_000_000n,
    durationNanos: Math.round(durationMs * 1e6),
    function: [...functions.values()],
    location: [...functions.values()].map(({ id, startLine }) => ({
      id,
      line: [{ functionId: id, line: startLine }],
    })),
    sample: frames.flatMap(({ self }, index) =>
      self > 0
        ? { value: [self], locationId: stackOf(frames, index).map((at) => ids[at] ?? 0) }
        : [],
    ),
  }).encodeAsync()
  const zipped = new Blob([encoded.slice()]).stream().pipeThrough(new CompressionStream('gzip'))
  return new Uint8Array(await new Response(zipped).arrayBuffer())
}
