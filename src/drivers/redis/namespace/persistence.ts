/**
 * Refuses new work on a server whose crash would erase it: one with neither an append-only file nor a replica.
 *
 * A pass is recorded in the store, because a promoted replica has no replica of its own for a while. Work that was accepted
 * earlier can always be finished.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { Stores } from '../../../core/ports/driver.ts'
import type { NewJob } from '../../../core/ports/jobs/job-store.ts'
import { decisionSpace } from '../../../core/primitives/decision/conditional-write.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { RedisConnection } from '../client.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { readFacts, type ServerFacts } from '../server/preflight.ts'
import { markerKeys } from './markers.ts'

type WorkStores = Pick<Stores, 'jobs' | 'queues' | 'logs' | 'records'>

/** ARGV: 1 to record a pass. Returns 1 if one is recorded. */
const passScript = allowOom(`
if ARGV[1] == '1' then redis.call('SET', KEYS[1], 1, 'NX') end
return redis.call('EXISTS', KEYS[1])`)

/** A server that hides either fact gets the benefit of the doubt. */
const forgets = (facts: ServerFacts): boolean =>
  facts.get('aof_enabled') === '0' && facts.get('connected_slaves') === '0'

/** Whether the store passes now, or has passed before. @param primaries the facts of each primary. */
export async function checkPersistence(
  connection: RedisConnection,
  namespace: string,
  primaries: readonly ServerFacts[],
): Promise<boolean> {
  const key = `${markerKeys(namespace)[0]}:persistent`
  return (await connection.script(passScript, [key], [Number(!primaries.some(forgets))])) === 1
}

/** For a store that has not passed. Each send checks again, so a corrected server needs no restart of the service. */
export function refuseNewWork(
  { jobs, queues, logs, records }: WorkStores,
  connection: RedisConnection,
  namespace: string,
): WorkStores {
  async function hasPassed(): Promise<boolean> {
    try {
      const facts = await Promise.all((await connection.primaries()).map(readFacts))
      return await checkPersistence(connection, namespace, facts)
    } catch (cause) {
      if (outcomeOf(cause) !== 'unknown') throw cause
      // The work has not been sent.
      throw new UnavailableError(
        `the settings of Redis could not be read: ${errorMessage(cause)}`,
        { cause },
      )
    }
  }
  const requirePass = openOnce(async () => {
    if (await hasPassed()) return
    throw new ConfigurationError(
      'this Redis has `appendonly no` and no replica, so a crash would erase the jobs, messages and transactions since its last snapshot. ' +
        'Set `appendonly yes`, add a replica, or accept that with redis(url, { acceptDataLoss: true })',
    )
  })
  const guard = <Result>(isNewWork: boolean, write: () => Promise<Result>): Promise<Result> =>
    isNewWork ? requirePass().then(write) : write()
  const isNewJob = (job: NewJob): boolean => !job.hasParent
  const { batch } = jobs

  return {
    jobs: {
      ...jobs,
      add: (name, added) => guard(added.some(isNewJob), () => jobs.add(name, added)),
      batch: batch && {
        ...batch,
        add: (added, options) =>
          guard(
            added.some(({ job }) => isNewJob(job)),
            () => batch.add(added, options),
          ),
      },
    },
    queues: {
      ...queues,
      // A consumer group keeps its dead letters in such a queue.
      publish: (queue, message) =>
        guard(!queue.endsWith('.dead'), () => queues.publish(queue, message)),
    },
    logs: { ...logs, append: (log, entry) => guard(true, () => logs.append(log, entry)) },
    records: {
      ...records,
      put: (write) =>
        guard(write.space === decisionSpace && write.expected === 'absent', () =>
          records.put(write),
        ),
    },
  }
}
