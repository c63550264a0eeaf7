/**
 * Two processes with one name. Watchers take the newer of two entries with one name for a restart, and drop the older. So
 * a process that is alive and sees itself replaced registers again, with a suffix.
 */
import type { Registry } from '../../ports/registry.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { isOlder, parseRegistrationKey } from './membership-list.ts'
import { watchRegistry } from './registry-watch.ts'

export interface NameConflictOptions {
  readonly prefix: string
  /** Returns the id of this process's registration, or `undefined` until it is registered. */
  registrationId(): string | undefined
  /** Whether a newer entry is also of this process. */
  isOwn?(id: string): boolean
  /** Called once, also if the newer process has left already: watchers never return to the older entry. */
  replaced(): void
}

export function watchForNameConflict(
  runtime: Runtime,
  registry: Registry,
  { prefix, registrationId, isOwn, replaced }: NameConflictOptions,
): { close(): Promise<void> } {
  const { process } = runtime.identity
  let isReplaced = false
  function isNewer({ key }: { readonly key: string }): boolean {
    const own = parseRegistrationKey(prefix, `${prefix}${process}/${registrationId()}`)
    const other = parseRegistrationKey(prefix, key)
    if (own === undefined || other?.name !== process) return false
    return isOlder(own.id, other.id) && !isOwn?.(other.idText)
  }
  return watchRegistry(runtime, registry, {
    prefix: `${prefix}${process}/`,
    onUpdate(update) {
      if (isReplaced || !(update.kind === 'changes' ? update.put : update.entries).some(isNewer))
        return
      isReplaced = true
      replaced()
    },
  })
}

export function suffixedName({ identity, random }: Runtime): string {
  return `${[...identity.process].slice(0, 45).join('')}~${random.id('instance').slice(-8)}`
}
