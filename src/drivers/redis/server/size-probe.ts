/**
 * Redis disconnects when a value exceeds `proto-max-bulk-len` or `client-query-buffer-limit`, often without a reply. Callers would
 * then resend the value forever. Hosted servers deny `CONFIG GET`, so this tests the limit with a command that has no effect.
 */
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { RedisConnectionOptions } from './client-types.ts'
import { toRedisError } from './errors.ts'
import { type LinkTarget, openLink } from './link.ts'

/** Neither limit can be below 1 MiB, and the query buffer also holds some framing. */
const alwaysAcceptedBytes = 1_000_000
const timeoutMs = 5_000
const probesMax = 4

export interface SizeProbe {
  /** Returns `undefined` if the command is too short to need a probe. Never rejects, and resolves to `false` if in doubt. */
  isTooLong(args: readonly string[]): Promise<boolean> | undefined
}

export function createSizeProbe(client: LinkTarget, options: RedisConnectionOptions): SizeProbe {
  let probes = 0

  /** Uses a link of its own, so that the disconnect fails no other command. */
  async function sendFiller(sizeBytes: number): Promise<'accepted' | 'dropped' | 'inconclusive'> {
    const link = openLink(client, options)
    const send = (filler: string) => link.send(['eval', 'return 1', '0', filler])
    let result: 'accepted' | 'dropped' | 'inconclusive' = 'inconclusive'
    async function run(): Promise<void> {
      await link.ready()
      await send('')
      try {
        await send('x'.repeat(sizeBytes))
        result = 'accepted'
      } catch (cause) {
        const { outcome, code } = toRedisError(cause)
        if (outcome === 'unknown' || code === 'invalid-argument') result = 'dropped'
      }
    }
    // Any other failure is inconclusive, and the caller reports the original disconnect.
    await settledWithin(options.timers, timeoutMs, run())
    link.end()
    return result
  }

  /** One disconnect can be chance. The server must drop this size twice, and answer short commands before and after each. */
  async function probe(sizeBytes: number): Promise<boolean> {
    probes += 1
    try {
      return (
        (await sendFiller(sizeBytes)) === 'dropped' &&
        (await sendFiller(sizeBytes)) === 'dropped' &&
        (await sendFiller(0)) === 'accepted'
      )
    } finally {
      probes -= 1
    }
  }

  return {
    isTooLong(args) {
      const sizeBytes = args.reduce((longest, arg) => Math.max(longest, Buffer.byteLength(arg)), 0)
      if (sizeBytes <= alwaysAcceptedBytes) return undefined
      return probes < probesMax ? probe(sizeBytes) : Promise.resolve(false)
    },
  }
}
