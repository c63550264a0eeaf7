/**
 * The machine's two clocks. The monotonic one is CLOCK_MONOTONIC on Linux (and its like elsewhere):
 * it counts from the boot, so all processes of the machine read the same one.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { hostname, uptime } from 'node:os'
import type { Clock } from '../clock.ts'

export function nodeClock(): Clock {
  return { wallMs: () => Date.now(), monotonicMs, bootId: bootId() }
}

export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

let cachedBootId: string | undefined

/**
 * Identifies this boot. Linux and macOS provide an id. Elsewhere it is derived from the boot's wall time, to the minute. A
 * clock step then looks like a reboot, and readings under the old id are treated as being of unknown age.
 */
export function bootId(): string {
  cachedBootId ??= readBootId()
  return cachedBootId
}

function readBootId(): string {
  try {
    if (process.platform === 'linux') {
      return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
    }
    if (process.platform === 'darwin') {
      return execFileSync('/usr/sbin/sysctl', ['-n', 'kern.bootsessionuuid'], {
        encoding: 'utf8',
      }).trim()
    }
  } catch {
    // A sandbox may have neither /proc nor sysctl. Use the fallback below.
  }
  return `${hostname()}-${Math.round((Date.now() - uptime() * 1_000) / 60_000)}`
}
