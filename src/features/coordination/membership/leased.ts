/**
 * A failure detector based on leases: a member is alive while its registry session is. All processes see the same list, but it
 * needs a registry, and a crash takes `ttlMs` to detect.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import { requireInteger, requireObject } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Running } from '../../../core/ports/node.ts'
import type { RegistryEntry } from '../../../core/ports/registry.ts'
import { desiredState } from '../../../core/primitives/registration/desired-state.ts'
import {
  type MembershipList,
  membershipList,
  type RegistryUpdate,
} from '../../../core/primitives/registration/membership-list.ts'
import {
  suffixedName,
  watchForNameConflict,
} from '../../../core/primitives/registration/name-conflict.ts'
import { nodeSession } from '../../../core/primitives/registration/node-session.ts'
import type { StateSource } from '../../../core/primitives/registration/observed-part.ts'
import { watchRegistry } from '../../../core/primitives/registration/registry-watch.ts'
import type { Registration } from '../../../core/primitives/registration/shared-session.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { Detector, Member, MemberGroup } from './membership.ts'

const names = optionNames<LeasedOptions>({ ttlMs: true })

export interface LeasedOptions {
  /**
   * How long a crashed member stays listed. A lower value detects crashes sooner, but a pause is more easily mistaken
   * for one. 100 to 3_600_000; an engine may need more than 100.
   */
  readonly ttlMs: number
}

/** Bumped when an older reader could misread what a newer writer wrote; extra fields do not count. */
const formatVersion = 1
const registrationsMax = 1_000
/** A shorter delay of the registry would make all members flap. */
const silentAfterMsMin = 1_000

/**
 * A failure detector for `membership`: a member is alive while its session in the registry is, so all processes
 * converge on one list.
 */
export function leased(options: LeasedOptions): Detector {
  requireObject('options of leased()', options, ['ttlMs'])
  const { ttlMs } = options
  requireInteger('ttlMs of leased()', ttlMs, 100, 3_600_000)
  const detector: LeasedDetector = { detector: 'leased', ttlMs, group }
  requireKnownOptions('leased()', options, names)
  return detector
}

// All instances share one `group` function, so that two detectors with the same settings compare as equal options.
interface LeasedDetector extends Detector, LeasedOptions {}

function group(this: LeasedDetector, node: HoldfastNode, name: string): MemberGroup {
  return leasedGroup(node, name, this.ttlMs)
}

function leasedGroup(node: HoldfastNode, name: string, ttlMs: number): MemberGroup {
  const { runtime, observer } = node
  const { process } = runtime.identity
  const session = nodeSession(node, ttlMs)
  const prefix = `member/${name}/`
  const joined = new Set<Running>()
  /** The latest entries of this process, which may join several times. */
  const registrations = new Set<Registration>()
  /** The name under which this process registers once a newer process has taken its own. */
  let alias: string | undefined

  return {
    async join(metadata) {
      const value = JSON.stringify({ format: formatVersion, metadata, group: name })
      const entry = session.register({ prefix, name: alias ?? process, value })
      const entries = [entry]
      let watch: { close(): Promise<void> } | undefined
      registrations.add(entry)
      const [oldest] = registrations
      if (registrations.size > registrationsMax && oldest !== undefined)
        registrations.delete(oldest)
      /** Another process has registered under the same name. This one stays a member under its alias. */
      function replaced(): void {
        if (!joined.has(member)) return
        alias ??= suffixedName(runtime)
        observer.event('processNameShared', { service: name, name: process, instance: alias })
        entries.push(session.register({ prefix, name: alias, value }))
        // Left in place, it would be listed again by watchers that start after the newer process has gone.
        entry.leave().catch(() => {})
      }
      const { running: member } = createLifecycle(`the member ${process} of "${name}"`, {
        close(_, drainMs) {
          joined.delete(member)
          const left = Promise.all([
            watch?.close(),
            ...entries.map((registration) => registration.leave()),
          ])
          return settledWithin(runtime.timers, drainMs, left)
        },
      })
      joined.add(member)
      try {
        await entry.registered(member.signal)
        const registry = await node.port('registry')
        if (alias !== undefined || !joined.has(member)) return member
        const isOwn = (id: string): boolean =>
          [...registrations].some((registration) => registration.id === id)
        watch = watchForNameConflict(runtime, registry, {
          prefix,
          registrationId: () => entry.id,
          isOwn,
          replaced,
        })
      } catch (error) {
        await member.stop()
        throw error
      }
      return member
    },

    async follow() {
      const registry = await node.port('registry')
      const list = membershipList({ prefix, read: parseMember })
      const isOwn = ({ value }: RegistryEntry): boolean => (parseGroup(value) ?? name) === name
      const filterUpdate = (update: RegistryUpdate): RegistryUpdate =>
        update.kind === 'changes'
          ? { ...update, put: update.put.filter(isOwn) }
          : { ...update, entries: update.entries.filter(isOwn) }
      const changes = subscribers()
      const firstUpdate = desiredState(undefined)
      let members: readonly Member[] = []
      const publish = (state: Member['state']): void => {
        members = listMembers(list, state)
        firstUpdate.markApplied(firstUpdate.version())
        changes.notify()
      }
      const watch = watchRegistry(runtime, registry, {
        prefix,
        report: {
          observer,
          task: `the membership "${name}"`,
          fields: { name },
          failedEvent: 'membersUnknown',
        },
        onUpdate(update) {
          for (const anomaly of list.apply(filterUpdate(update), 0))
            observer.event(anomaly, { service: name })
          publish('alive')
        },
        silentAfterMs: Math.max(silentAfterMsMin, ttlMs / 2),
        silent: () => publish('suspect'),
      })
      return {
        state: () => members,
        subscribe: changes.add,
        ready: firstUpdate.waitUntilApplied,
        close() {
          firstUpdate.close(new ClosedError(`the membership "${name}" was stopped`))
          return watch.close()
        },
      } satisfies StateSource<readonly Member[]>
    },

    async leave(drainMs) {
      await Promise.all([...joined].map((member) => member.stop({ drainMs })))
    },
  }
}

/** Names of groups and of processes may both have slashes, so the key does not tell. Absent in records of 0.2. */
function parseGroup(text: string): unknown {
  try {
    return (JSON.parse(text) as { group?: unknown }).group
  } catch {
    return undefined
  }
}

function parseMember(text: string, process: string): Omit<Member, 'state'> | undefined {
  try {
    const { format, metadata } = JSON.parse(text) as {
      format: number
      metadata: Member['metadata']
    }
    if (format !== formatVersion || typeof metadata !== 'object') return undefined
    return { process, metadata: Object.freeze(metadata) }
  } catch {
    return undefined
  }
}

function listMembers(
  list: MembershipList<Omit<Member, 'state'>>,
  state: Member['state'],
): readonly Member[] {
  const members = list.present().map((member) => Object.freeze({ ...member, state }))
  return Object.freeze(members.sort((a, b) => (a.process < b.process ? -1 : 1)))
}
