/**
 * `join` and `stats` of a log store on Kafka's own consumer groups. `deleteGroup` is refused, and all else, reading included,
 * stays with the given store. `handover.ts` takes over a group whose checkpoints were in the record store.
 */
import { CapabilityMissingError, ClosedError } from '../../../core/errors/errors.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import { requireGroup, requireJoin, requireLog } from '../../shared/logs/log-arguments.ts'
import type { ClosableLogStore } from '../../shared/logs/log-engine.ts'
import type { ClosableMembership } from '../../shared/logs/log-membership.ts'
import { measureLag, type OffsetLog } from '../../shared/logs/offset-log.ts'
import { partitionNumbers } from '../../shared/logs/record-groups.ts'
import type { KafkaNames } from '../names.ts'
import type { KafkaSource } from '../source.ts'
import { type GroupCoordinator, groupCoordinator } from './coordinator.ts'
import { handover } from './handover.ts'
import { kafkaJsGroups } from './kafkajs-groups.ts'
import { joinKafkaGroup } from './member.ts'
import { platformaticGroups } from './platformatic-groups.ts'

export interface KafkaGroupsOptions {
  readonly source: KafkaSource
  readonly names: KafkaNames
  readonly broker: OffsetLog
  readonly context: DriverContext
}

/** The default of the broker's `group.min.session.timeout.ms`. */
const ttlMinMs = 6_000

export function withKafkaGroups(
  store: ClosableLogStore,
  { source, names, broker, context }: KafkaGroupsOptions,
): ClosableLogStore {
  const { runtime } = context
  const client =
    source.kind === 'kafkajs' ? kafkaJsGroups(source.kafka) : platformaticGroups(source)
  const capabilities = { ...store.capabilities, ttlMinMs }
  const members = new Set<ClosableMembership>()
  /** For `stats`, by topic and group id. */
  const statsCoordinators = new Map<string, GroupCoordinator>()
  const declared = new Set<string>()
  let isClosed = false

  function resolveGroup(log: string, group: string) {
    requireLog(log)
    requireGroup(group)
    if (isClosed) throw new ClosedError('the logs were closed')
    const address = { groupId: names.groupId(log, group), topic: names.topic(log) }
    const records = async () => context.records?.()
    return { log, group, address, handover: handover(records, { log, group, ...address }) }
  }

  return {
    ...store,
    capabilities,
    join(log, group, join, work) {
      const target = resolveGroup(log, group)
      requireJoin(join, capabilities, work)
      const coordinator = groupCoordinator(client, target.address, runtime)
      const shared = { context, client, broker, store, expectsOffsets: names.hasNamedGroups(log) }
      const member = joinKafkaGroup({
        ...target,
        ...shared,
        coordinator,
        join,
        work,
        marks: new Map(),
      })
      members.add(member)
      return {
        joined: member.joined,
        async leave() {
          await member.leave()
          members.delete(member)
        },
      }
    },
    async deleteGroup(log, group) {
      const { groupId } = resolveGroup(log, group).address
      throw new CapabilityMissingError(
        `the group "${group}" is the Kafka group "${groupId}"; delete it with kafka-consumer-groups.sh --delete`,
      )
    },
    async stats(log, group) {
      const { address, handover: recorded } = resolveGroup(log, group)
      const key = `${address.topic} ${address.groupId}`
      const coordinator = statsCoordinators.get(key) ?? groupCoordinator(client, address, runtime)
      statsCoordinators.set(key, coordinator)
      if (!declared.has(log)) await store.declare(log, {})
      declared.add(log)
      const identity = await broker.identity(log)
      const numbers = partitionNumbers(identity.partitions)
      // Reading the records first ensures that a checkpoint handed over meanwhile is not missed.
      const old = await recorded.progress(identity)
      const committed = await coordinator.committed(numbers)
      const offsets = numbers.map((number) => old.offsets.get(number) ?? committed.get(number) ?? 0)
      const lag = await measureLag(broker, log, offsets, runtime.clock)
      return { ...lag, members: old.members + (await coordinator.members()) }
    },
    async close() {
      isClosed = true
      for (const coordinator of statsCoordinators.values()) coordinator.close()
      await Promise.all([...members].map((member) => member.abandon()))
      await store.close()
    },
  }
}
