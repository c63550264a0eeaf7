/**
 * The last known list of endpoints on disk, so that a consumer can start while the registry is unavailable. A bad file never
 * prevents a start: `load` then returns the reason.
 *
 * The file has the line `holdfast-endpoints 1 <crc32>`, followed by JSON. It is replaced atomically, by syncing and renaming a
 * temporary file.
 */
import type { RegistryEntry } from '../../../core/ports/registry.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

const formatVersion = 1
const sizeBytesMax = 64 * 1_048_576

export interface SavedEndpoints {
  readonly entries: readonly RegistryEntry[]
  /** Wall time of this machine when it was saved. */
  readonly savedAtMs: number
}

export interface LastKnownGood {
  /** @returns what was saved, or why there is nothing: never an error. */
  load(): Promise<SavedEndpoints | { readonly missing: 'absent' | 'damaged' | 'format-too-new' }>
  /** Replaces the file. @throws as the disk does: the old file is still whole. */
  save(entries: readonly RegistryEntry[]): Promise<void>
}

export function lastKnownGood(
  runtime: Pick<Runtime, 'clock' | 'disk' | 'identity'>,
  path: string,
  service: string,
  namespace?: string,
): LastKnownGood {
  const { clock, disk, identity } = runtime
  const folder = path.includes('/') ? path.slice(0, path.lastIndexOf('/')) || '/' : '.'
  // The name depends only on the process name, so a file left by a crash is overwritten.
  const draft = `${path}.${identity.process}.draft`

  async function read(): Promise<string | undefined> {
    try {
      const file = await disk.open(path, 'read')
      try {
        const size = Math.min(await file.sizeBytes(), sizeBytesMax)
        return new TextDecoder().decode(await file.readAt(0, size))
      } finally {
        await file.close()
      }
    } catch {
      return undefined
    }
  }

  return {
    async load() {
      const text = await read()
      if (text === undefined) return { missing: 'absent' }
      const end = text.indexOf('\n')
      const [magic, format, sum] = text.slice(0, Math.max(0, end)).split(' ')
      const body = text.slice(end + 1)
      if (magic !== 'holdfast-endpoints') return { missing: 'damaged' }
      if (Number(format) > formatVersion) return { missing: 'format-too-new' }
      if (sum !== crc32(new TextEncoder().encode(body))) return { missing: 'damaged' }
      return parse(body, service, namespace) ?? { missing: 'damaged' }
    },

    async save(entries) {
      // JSON has no 64-bit numbers: they are text.
      const body = JSON.stringify({
        service,
        namespace,
        savedAtMs: clock.wallMs(),
        entries: entries.map((entry) => ({ ...entry, incarnation: String(entry.incarnation) })),
      })
      const bytes = new TextEncoder().encode(body)
      const head = new TextEncoder().encode(`holdfast-endpoints ${formatVersion} ${crc32(bytes)}\n`)
      await disk.makeDirectory(folder)
      const file = await disk.open(draft, 'create')
      try {
        await file.truncate(0)
        await file.writeAt(0, head)
        await file.writeAt(head.length, bytes)
        await file.sync()
      } finally {
        await file.close()
      }
      await disk.rename(draft, path)
      await disk.syncDirectory(folder)
    },
  }
}

/** The checksum has passed, so the shape is ours unless the file belongs to another service or namespace. */
function parse(
  body: string,
  service: string,
  namespace: string | undefined,
): SavedEndpoints | undefined {
  try {
    const raw = JSON.parse(body) as {
      service: string
      namespace?: string
      savedAtMs: number
      entries: { key: string; value: string; incarnation: string }[]
    }
    if (raw.service !== service || !Number.isFinite(raw.savedAtMs)) return undefined
    if ((raw.namespace ?? namespace) !== namespace) return undefined
    const entries = raw.entries.map(({ key, value, incarnation }) => ({
      key: String(key),
      value: String(value),
      incarnation: BigInt(incarnation),
    }))
    return { entries, savedAtMs: raw.savedAtMs }
  } catch {
    return undefined
  }
}

/** CRC-32 (IEEE 802.3). Not that of `node:zlib`, because services are also simulated in browsers. @returns 8 hex digits. */
function crc32(bytes: Uint8Array): string {
  let crc = 0xffffffff
  for (const byte of bytes) {
    crc ^= byte
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0)
  }
  return ((crc ^ 0xffffffff) >>> 0).toString(16).padStart(8, '0')
}
