/**
 * A periodic health check of each primary. It detects what store calls do not reveal: lost data, full memory, and a demoted
 * primary or half-open connection in a process that is idle or only reads.
 *
 * Each primary has a probe key with a random id and a count of the checks. A different id means that the server was emptied,
 * and a count that has not grown means that it reverted to an earlier state.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'

export interface HealthCheck {
  /** Runs a first check as the baseline, and schedules the following ones. */
  start(options: { readonly reportsLoss: boolean }): Promise<void>
  stop(): void
}

const checkEveryMs = 5_000
/** Refreshing the slot map finds servers that have joined or left, even if this process was never redirected. */
const checksPerSlotRefresh = 6
/** This many candidate keys are enough to reach each primary that has a typical share of the slots. */
const keysPerPrimary = 16

/** ARGV: a new id. Returns the id, the count, and 1 if memory is full. After the `DEL`, even a full server accepts writes. */
const checkScript = `
local trial = redis.pcall('SET', KEYS[1] .. '\\0', '', 'XX')
redis.call('DEL', KEYS[1] .. '\\0')
redis.call('HSETNX', KEYS[1], 'id', ARGV[1])
local isFull = type(trial) == 'table' and string.find(trial.err or '', 'OOM')
return { redis.call('HGET', KEYS[1], 'id'), redis.call('HINCRBY', KEYS[1], 'count', 1), isFull and 1 or 0 }`

/** @param restore rewrites the data that this process needs after a loss. It is retried until it succeeds. */
export function createHealthCheck(
  connection: RedisConnection,
  { runtime, namespace, observer }: DriverContext,
  restore: () => Promise<void>,
): HealthCheck {
  const { timers, random } = runtime
  const checkOutage = connection.outages('the health check of Redis')
  const memoryOutage = connection.outages('storing new data in Redis')
  const lastProbes = new Map<string, { readonly id: string; readonly count: number }>()
  const probeKey = (index: number): string => `{holdfast:probe-${index}:${scopeOf(namespace, '')}}`
  let timer: Timer | undefined
  let reportsLoss = true
  let rounds = 0
  let primaryCount = 0
  /** Set from the detection of a loss until `restore` has succeeded, so that the loss is reported once. */
  let isLost = false
  let isStopped = false

  /** Picks one key for each primary. Keys of earlier checks are preferred, even if their slots have moved. */
  async function chooseProbeKeys(): Promise<readonly string[]> {
    if (!connection.isCluster) return [probeKey(0)]
    if (rounds % checksPerSlotRefresh === 0) primaryCount = (await connection.primaries()).length
    rounds += 1
    const candidates = Array.from({ length: primaryCount * keysPerPrimary }, (_, index) =>
      probeKey(index),
    )
    const chosen = new Map<string | undefined, string>()
    for (const key of [...lastProbes.keys(), ...candidates]) {
      const address = connection.addressOf?.(connection.keyPrefix + key)
      if (!chosen.has(address)) chosen.set(address, key)
    }
    return [...chosen.values()]
  }

  async function probeIsFull(key: string): Promise<boolean> {
    const reply = await connection.script(checkScript, [key], [random.id('probe')])
    const [id, count, isFull] = reply as [string, number, number]
    const previous = lastProbes.get(key)
    const hasLostData = previous !== undefined && (previous.id !== id || previous.count >= count)
    if (hasLostData && !isLost && !isStopped) {
      isLost = true
      if (reportsLoss) observer.event('storeEmptied', { driver: 'redis', namespace })
    }
    lastProbes.set(key, { id, count })
    return isFull === 1
  }

  async function check(): Promise<void> {
    const fullFlags = await Promise.all((await chooseProbeKeys()).map(probeIsFull))
    if (fullFlags.includes(true)) {
      const message =
        'Redis is at maxmemory and refuses new messages and records; consumers keep working to free memory'
      memoryOutage.failed(new UnavailableError(message))
    } else memoryOutage.recovered()
    if (isLost) await restore()
    isLost = false
  }

  function scheduleCheck(): void {
    if (isStopped) return
    const run = () =>
      void check().then(checkOutage.recovered, checkOutage.failed).then(scheduleCheck)
    timer = timers.schedule(checkEveryMs, run, { background: true })
  }

  return {
    start(options) {
      reportsLoss = options.reportsLoss
      return check().then(scheduleCheck)
    },
    stop() {
      isStopped = true
      timer?.cancel()
    },
  }
}
