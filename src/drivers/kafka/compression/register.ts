/**
 * Adds the decoders that a client library lacks. Both libraries keep their codecs in one table for the process, so only
 * entries that could not read a batch are replaced.
 */
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Platformatic } from '../platformatic-api.ts'
import { loadDecoders } from './decoders.ts'

interface KafkaJsModule {
  readonly CompressionCodecs: Record<number, () => object>
}

/** Version 1.35 reads only bare Snappy blocks. */
export async function addPlatformaticDecoders(library: Platformatic): Promise<void> {
  library.compressionsAlgorithms.snappy.decompressSync = (await loadDecoders()).snappy
}

/** KafkaJS has only gzip. Codecs that the user has registered stay. */
export async function addKafkaJsDecoders(): Promise<void> {
  const name = 'kafkajs' // in a variable, so that bundlers do not need it
  // In a bundle it cannot be found. `kafkaError` then says what to do, at the first batch that needs a codec.
  const loaded = await import(/* webpackIgnore: true */ name).catch(() => undefined)
  if (loaded === undefined) return
  const { CompressionCodecs: codecs } = (loaded.default ?? loaded) as KafkaJsModule
  // On first use: Jest cannot load ES modules, and most programs never need them.
  const decoders = openOnce(loadDecoders)
  for (const [type, codec] of [
    [2, 'snappy'],
    [3, 'lz4'],
    [4, 'zstd'],
  ] as const) {
    const missing = codecs[type]
    if (missing === undefined || isImplemented(missing)) continue
    const decompress = async (data: Buffer) => (await decoders())[codec](data)
    codecs[type] = () => ({ compress: missing, decompress })
  }
}

function isImplemented(codec: () => object): boolean {
  try {
    codec()
    return true
  } catch {
    return false // the placeholder of KafkaJS throws
  }
}
