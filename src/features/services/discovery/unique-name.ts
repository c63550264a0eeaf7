/** Registration of an instance under a name that another process may have too. */
import { errorFields } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  suffixedName,
  watchForNameConflict,
} from '../../../core/primitives/registration/name-conflict.ts'
import type { InstanceRegistration } from './instance-registration.ts'
import { servicePrefix } from './service-entry.ts'

type Change = Parameters<InstanceRegistration['update']>[0]

/** @param register registers under the given name of the instance, with these changes. */
export async function registerWithUniqueName(
  node: HoldfastNode,
  service: string,
  register: (instance: string, change: Change, left?: AbortSignal) => Promise<InstanceRegistration>,
): Promise<InstanceRegistration> {
  const { runtime, observer } = node
  const { process } = runtime.identity
  const left = new AbortController()
  let changes: Change = {}
  const registry = await node.port('registry')
  let current = await register(process, changes)
  let renaming: Promise<void> | undefined

  async function rename(): Promise<void> {
    const instance = suffixedName(runtime)
    observer.event('processNameShared', { service, name: process, instance })
    const replaced = current
    const registered = changes
    try {
      current = await register(instance, changes, left.signal)
      await Promise.all([replaced.leave(), watch.close()])
      if (changes !== registered) await current.update(changes, left.signal)
    } catch (error) {
      if (left.signal.aborted) return
      observer.event('backgroundFailed', {
        task: `the registration of "${service}"`,
        ...errorFields(error),
      })
    }
  }

  const watch = watchForNameConflict(runtime, registry, {
    prefix: servicePrefix(service),
    registrationId: () => current.id.slice(process.length + 1),
    replaced() {
      if (!left.signal.aborted) renaming = rename()
    },
  })

  return {
    get id() {
      return current.id
    },
    get isRegistered() {
      return current.isRegistered
    },
    async update(change, signal) {
      changes = { ...changes, ...change }
      await current.update(change, signal)
    },
    async leave() {
      left.abort()
      const closed = watch.close()
      await renaming
      const [wasListed] = await Promise.all([current.leave(), closed])
      return wasListed
    },
  }
}
