/**
 * Two processes with one name. Watchers take the newer of two entries with one name for a restart, and drop the older. So
 * a process that is alive and sees itself replaced registers again, with a suffix.
 */
import type { Registry } from '../../ports/registry.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { isOlder, placeOf } from './membership-list.ts'
import { watchedRegistry } from './watched-registry.ts'

export interface NamesakeWatchOptions {
  readonly prefix: string
  /** Returns the id of this process's registration, or `undefined` until it is registered. */
  life(): string | undefined
  /** Whether a newer entry is also of this process. */
  isOwn?(life: string): boolean
  /** Called once, also if the newer process has left already: watchers never return to the older entry. */
  replaced(): void
}

export function watchForNamesake(
  runtime: Runtime,
  registry: Registry,
  { prefix, life, isOwn, replaced }: NamesakeWatchOptions,
): { close(): Promise<void> } {
  const { process } = runtime.identity
  let isReplaced = false
  function isNewer({ key }: { readonly key: string }): boolean {
    const own = placeOf(prefix, `${prefix}${process}/${life()}`)
    const other = placeOf(prefix, key)
    if (own === undefined || other?.name !== process) return false
    return isOlder(own.life, other.life) && !isOwn?.(other.lifeText)
  }
  return watchedRegistry(runtime, registry, {
    prefix: `${prefix}${process}/`,
    heard(news) {
      if (isReplaced || !(news.kind === 'changes' ? news.put : news.entries).some(isNewer)) return
      isReplaced = true
      replaced()
    },
  })
}

export function suffixedName({ identity, random }: Runtime): string {
  return `${[...identity.process].slice(0, 45).join('')}~${random.id('instance').slice(-8)}`
}
