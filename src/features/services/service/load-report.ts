/**
 * Load reports: keeps in the registry how busy this process is, in tenths, for clients that balance by `leastLoad()`. A load
 * that stays as it is costs nothing.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { loadMetadata } from '../balancing/reported-load.ts'
import type { InstanceRegistration } from '../discovery/instance-registration.ts'
import type { ServedService } from '../rpc/server.ts'

const everyMs = 1_000

/** Until the signal aborts. Never rejects. */
export async function reportLoads(
  timers: Timers,
  served: Pick<ServedService, 'active'>,
  registration: Pick<InstanceRegistration, 'update'>,
  {
    concurrency,
    labels,
    signal,
  }: {
    readonly concurrency: number
    readonly labels: Readonly<Record<string, string>>
    readonly signal: AbortSignal
  },
): Promise<void> {
  let reported = ''
  while (!signal.aborted) {
    const metadata = { ...labels, ...loadMetadata(served.active, concurrency) }
    if (metadata.load !== reported) {
      reported = metadata.load ?? ''
      // While the registry is unavailable, the latest report waits for it, and the session reports the outage.
      await registration.update({ metadata }, signal).catch(() => {})
    }
    await sleep(timers, everyMs, { signal, background: true }).catch(() => {})
  }
}
