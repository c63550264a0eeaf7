/**
 * A failure detector based on leases: a member is alive while its registry session is. All processes see the same list, but it
 * needs a registry, and a crash takes `ttlMs` to detect.
 */

import { ClosedError } from '../../errors.ts'
import { requireInteger, requireObject } from '../../ports/arguments.ts'
import type { HoldfastNode, Running } from '../../ports/node.ts'
import { deferUnknownOptions } from '../../ports/options/deferred-warnings.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import type { RegistryEntry } from '../../ports/registry.ts'
import { desiredState } from '../../primitives/registration/desired-state.ts'
import {
  type MembershipList,
  membershipList,
  type RegistryUpdate,
} from '../../primitives/registration/membership-list.ts'
import { suffixedName, watchForNameConflict } from '../../primitives/registration/name-conflict.ts'
import { nodeSession } from '../../primitives/registration/node-session.ts'
import type { StateSource } from '../../primitives/registration/observed-part.ts'
import { watchRegistry } from '../../primitives/registration/registry-watch.ts'
import type { Registration } from '../../primitives/registration/shared-session.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { subscribers } from '../../runtime/notifier.ts'
import { settledWithin } from '../../runtime/sleep.ts'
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
const ownMax = 1_000

/**
 * A failure detector for `membership`: a member is alive while its session in the registry is, so all processes
 * converge on one list.
 */
export function leased(options: LeasedOptions): Detector {
  requireObject('options of leased()', options)
  const { ttlMs } = options
  requireInteger('ttlMs of leased()', ttlMs, 100, 3_600_000)
  const detector: LeasedDetector = { detector: 'leased', ttlMs, group }
  return deferUnknownOptions('leased()', options, names, detector)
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
  const own = new Set<Registration>()
  let alias: string | undefined

  return {
    async join(metadata) {
      const value = JSON.stringify({ format: formatVersion, metadata, group: name })
      const entry = session.register({ prefix, name: alias ?? process, value })
      const entries = [entry]
      let watch: { close(): Promise<void> } | undefined
      own.add(entry)
      const [oldest] = own
      if (own.size > ownMax && oldest !== undefined) own.delete(oldest)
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
          const left = Promise.all([watch?.close(), ...entries.map((each) => each.leave())])
          return settledWithin(runtime.timers, drainMs, left)
        },
      })
      joined.add(member)
      try {
        await entry.registered(member.signal)
        const registry = await node.port('registry')
        if (alias !== undefined || !joined.has(member)) return member
        const isOwn = (life: string): boolean => [...own].some((each) => each.id === life)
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
      const known = membershipList({ prefix, read: memberOf })
      const isOwn = ({ value }: RegistryEntry): boolean => (groupOf(value) ?? name) === name
      const ownNews = (news: RegistryUpdate): RegistryUpdate =>
        news.kind === 'changes'
          ? { ...news, put: news.put.filter(isOwn) }
          : { ...news, entries: news.entries.filter(isOwn) }
      const changes = subscribers()
      const first = desiredState(undefined)
      let members: readonly Member[] = []
      const publish = (state: Member['state']): void => {
        members = membersIn(known, state)
        first.markApplied(first.version())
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
        onUpdate(news) {
          for (const doubt of known.apply(ownNews(news), 0))
            observer.event(doubt, { service: name })
          publish('alive')
        },
        silent: () => publish('suspect'),
      })
      return {
        state: () => members,
        subscribe: changes.add,
        ready: first.waitUntilApplied,
        close() {
          first.close(new ClosedError(`the membership "${name}" was stopped`))
          return watch.close()
        },
      } satisfies StateSource<readonly Member[]>
    },

    async leave(drainMs) {
      await Promise.all([...joined].map((member) => member.stop({ drainMs })))
    },
  }
}

/** Names of groups and of processes may both have slashes, so the key does not tell. Release 0.2 does not write it. */
function groupOf(text: string): unknown {
  try {
    return (JSON.parse(text) as { group?: unknown }).group
  } catch {
    return undefined
  }
}

function memberOf(text: string, process: string): Omit<Member, 'state'> | undefined {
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

function membersIn(
  known: MembershipList<Omit<Member, 'state'>>,
  state: Member['state'],
): readonly Member[] {
  const members = known.present().map((member) => Object.freeze({ ...member, state }))
  return Object.freeze(members.sort((one, other) => (one.process < other.process ? -1 : 1)))
}
