/**
 * Decorators that put a cache, a lock or a policy around a provider's method. Of several on one method, the topmost is outermost.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  InvalidArgumentError,
  OutcomeUnknownError,
} from '../../core/errors/errors.ts'
import { escapedError } from '../../core/errors/inner-outcome.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireObject,
  requireText,
} from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Rule } from '../../core/resilience/executor.ts'
import type { ForeignPolicy } from '../../core/resilience/foreign-policy.ts'
import { type Policy, policy, requireRules } from '../../core/resilience/policy.ts'
import { trackCalls } from '../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import type { Codec } from '../../core/values/codec.ts'
import { lossless } from '../../core/values/codecs/lossless.ts'
import { type Cache, cache } from '../../features/caches/cache.ts'
import type { CacheKey } from '../../features/caches/entries/keys.ts'
import {
  type CacheLoadOptions,
  type CacheOptions,
  callLoad,
  type GetOptions,
} from '../../features/caches/options.ts'
import type { LockKey } from '../../features/coordination/lock/key-path.ts'
import { lock } from '../../features/coordination/lock/lock.ts'
import type { LockOptions } from '../../features/coordination/lock/options.ts'
import { keyedPolicy } from './keyed-policy.ts'
import { load } from './packages.ts'
import {
  type AsyncMethod,
  type AsyncMethodDecorator,
  type DecoratedMethod,
  type MethodCall,
  type Wrapper,
  wrapMethod,
} from './wrapped-methods.ts'

/** A function of the method's arguments. Its `this` is the provider. */
type OfCall<Provider, Method extends AsyncMethod, Result> = (
  this: Provider,
  ...args: Parameters<Method>
) => Result

export interface CachedOptions<Provider = never, Method extends AsyncMethod = AsyncMethod>
  extends Omit<CacheOptions<unknown>, 'save' | 'saveEveryMs' | 'outbox'> {
  /**
   * Replaces the encoding, such as to keep your own classes.
   * @defaultValue without a `schema`, one that refuses instances of classes
   */
  readonly codec?: Codec
  /** Returns a string or an integer. Calls with one key share a result, so include all that it depends on, such as the tenant. */
  readonly key: OfCall<Provider, Method, CacheKey>
  /** Returns up to 100 tags of the entry, for `@CacheEvict`. */
  readonly tags?: OfCall<Provider, Method, readonly string[]>
  /**
   * Lets several methods, or several classes that inherit one, use this name. Their keys must not collide.
   * @defaultValue false
   */
  readonly shared?: boolean
}

/** At least one option is required. */
export interface CacheEvictOptions<Provider = never, Method extends AsyncMethod = AsyncMethod> {
  /** Returns the key of the entry to remove, or a list of keys. */
  readonly key?: OfCall<Provider, Method, CacheKey | readonly CacheKey[]>
  /** Returns tags. Every entry with one of them is removed. */
  readonly tags?: OfCall<Provider, Method, readonly string[]>
  /**
   * Removes all entries.
   * @defaultValue false
   */
  readonly all?: boolean
}

export interface LockedOptions<Provider = never, Method extends AsyncMethod = AsyncMethod>
  extends Partial<LockOptions> {
  /** Returns a string or an integer. Calls with one key run one at a time, in all processes. */
  readonly key: OfCall<Provider, Method, LockKey>
  /**
   * How long a call waits for its key before it throws `busy`. 0 tries once. 0 to 86_400_000.
   * @defaultValue no limit
   */
  readonly waitMs?: number
}

export interface GuardedOptions<Provider = never, Method extends AsyncMethod = AsyncMethod> {
  /** The 1 to 20 rules of the policy, outermost first. */
  readonly rules: readonly (Rule | ForeignPolicy)[]
  /**
   * Returns an integer, or a string of up to 99 characters. Each key has its own circuit, slots and retry budget.
   * @defaultValue all calls share them
   */
  readonly key?: OfCall<Provider, Method, CacheKey>
  /** Supplies the result after a failure, as in `run` of a policy. It gets the error, and then the method's arguments. */
  readonly fallback?: (
    this: Provider,
    error: unknown,
    ...args: Parameters<Method>
  ) => Awaited<ReturnType<Method>> | ReturnType<Method>
}

interface Loader {
  readonly type: { readonly name: string }
  readonly method: string | symbol
  /** Known from the start of the application on. Two tokens of one class are likely to differ in their settings. */
  token?: unknown
}

/** For each node, the method that fills each cache. */
const loaders = new WeakMap<HoldfastNode, Map<string, Loader>>()

const evictNames = optionNames<CacheEvictOptions>(
  { key: true, tags: true, all: true },
  { allEntries: 'all' },
)
const guardedNames = optionNames<GuardedOptions>({ rules: true, key: true, fallback: true })

/** An instance would come back as a plain object: against the method's type, and with the fields that `@Exclude` hides. */
const withoutInstances: Codec = {
  decode: lossless.decode,
  encode(value) {
    try {
      return lossless.encode(value)
    } catch (cause) {
      const remedy = 'return plain data from the method, or give @Cached a schema or a codec'
      throw new TypeError(`${errorMessage(cause)}; ${remedy}`, { cause })
    }
  },
}

/**
 * Caches the method's results in the `cache` of this name. Of all calls in all processes that miss a key, one runs the method,
 * with its own arguments and provider. So does a call that begins a refresh in the background.
 */
export function Cached<Provider, Method extends AsyncMethod>(
  name: string,
  options: NoInfer<CachedOptions<Provider, Method>>,
): AsyncMethodDecorator<Provider, Method> {
  const decorator = requireArguments('Cached', name, options, ['key', 'freshMs'])
  const { key: keyOf, tags, shared = false, ...cacheOptions } = options
  requireBoolean(`shared of ${decorator}`, shared)
  for (const option of ['load', 'loadAll', 'save', 'saveEveryMs']) {
    if (!(option in options)) continue
    throw new InvalidArgumentError(`${decorator} has no option "${option}"; it loads by the method`)
  }

  async function read(results: Cache<unknown, never>, call: MethodCall): Promise<unknown> {
    const key = call.key(keyOf)
    let hasReturned = false
    async function loadByMethod(_: string, loading: CacheLoadOptions): Promise<unknown> {
      call.requireSameKey(keyOf, key)
      loading.addTags(call.list('tag', tags))
      const result = await call.proceed(loading)
      // During a refresh, the caller is free to change what it has passed.
      if (hasReturned) call.requireSameKey(keyOf, key)
      return result
    }
    const getOptions: GetOptions = { [callLoad]: loadByMethod }
    const result = await results.get(key, getOptions)
    hasReturned = true
    return result
  }

  /** Two methods would get each other's results for equal keys. */
  function requireOnlyLoader(
    node: HoldfastNode,
    provider: object,
    method: string | symbol,
    token?: unknown,
  ): void {
    if (shared) return
    const byName = loaders.get(node) ?? new Map<string, Loader>()
    const first: Loader = byName.get(name) ?? { type: provider.constructor, method }
    loaders.set(node, byName.set(name, first))
    first.token ??= token
    const isSameProvider =
      first.type === provider.constructor && (token ?? first.token) === first.token
    if (isSameProvider && first.method === method) return
    throw new ConfigurationError(
      `${decorator} is on two methods or providers, ${first.type.name}.${String(first.method)} and ${provider.constructor.name}.${String(method)}; give each its own name, or keys that cannot collide and shared: true`,
    )
  }

  return wrapMethod(decorator, {
    checkMethod: requireCacheable,
    checkProvider: requireOnlyLoader,
    define(node) {
      const codec = options.codec ?? (options.schema === undefined ? withoutInstances : undefined)
      const settings = { outbox: false, ...cacheOptions, ...(codec && { codec }), load: noLoad }
      const results = cache<unknown>(node, name, settings)
      return (call) => {
        requireOnlyLoader(node, call.provider, call.decoration.name)
        return read(results, call)
      }
    },
  })
}

function requireCacheable(
  { subject, prototype, name }: DecoratedMethod,
  below: readonly Wrapper[],
): void {
  if (below.some(({ hasFallback }) => hasFallback))
    throw new ConfigurationError(`${subject} would store the fallback; put @Guarded above it`)
  // NestJS lists the parameters of a route as `KIND:INDEX`, and `@Res()` is of kind 1.
  const parameters = Reflect.getMetadata('__routeArguments__', prototype.constructor, name) ?? {}
  if (!Object.keys(parameters).some((parameter) => parameter.startsWith('1:'))) return
  throw new ConfigurationError(
    `${subject} would skip what the method does with @Res(); cache a method that it calls`,
  )
}

/** For what must follow the end of the method. */
function requireWholeMethod({ subject }: DecoratedMethod, below: readonly Wrapper[]): void {
  if (!below.some(({ abandonsMethod }) => abandonsMethod)) return
  throw new ConfigurationError(
    `${subject} would end while the method still runs, after a timeout or hedge; put @Guarded above it`,
  )
}

/** Every `get` brings its own. */
async function noLoad(): Promise<never> {
  throw new InvalidArgumentError('only its method can load a key of a cache of @Cached')
}

/**
 * Removes entries from the cache of this name, in all processes, when the method has ended. It also does so after an error,
 * because the method may have written before that. The cache is that of a `@Cached`, or one that you have defined on the node.
 */
export function CacheEvict<Provider, Method extends AsyncMethod>(
  name: string,
  options: NoInfer<CacheEvictOptions<Provider, Method>>,
): AsyncMethodDecorator<Provider, Method> {
  const decorator = requireArguments('CacheEvict', name, options, [])
  requireKnownOptions(decorator, options, evictNames)
  const { key, tags, all } = options
  if (key === undefined && tags === undefined && all !== true)
    throw new InvalidArgumentError(`${decorator} removes nothing; expected key, tags or all: true`)

  function findCache(node: HoldfastNode): Cache<unknown, undefined> {
    const found: unknown = node.findPart('cache', name)
    if (found !== undefined) return found as Cache<unknown, undefined>
    throw new ConfigurationError(
      `${decorator} names no cache of this application; provide the class with its @Cached, or call cache(node, "${name}", …) in onModuleInit`,
    )
  }

  async function runAndEvict(entries: Cache<unknown, undefined>, call: MethodCall) {
    const keys = call.list('key', key)
    const tagNames = call.list('tag', tags)
    const [method] = await Promise.allSettled([call.proceed()])
    const removals = await Promise.allSettled([
      ...keys.map((one) => entries.delete(one)),
      ...tagNames.map((tag) => entries.deleteTag(tag)),
      all === true && entries.clear(),
    ])
    if (method.status === 'rejected') throw escapedError(method.reason)
    const failed = removals.find((removal) => removal.status === 'rejected')
    if (failed === undefined) return method.value
    const message = `${call.decoration.subject} has run its method, but ${errorMessage(failed.reason)}`
    throw new OutcomeUnknownError(message, { cause: failed.reason, details: { saved: true } })
  }

  return wrapMethod(decorator, {
    checkMethod(method, below) {
      requireWholeMethod(method, below)
      if (!below.some(({ isLock }) => isLock)) return
      throw new ConfigurationError(
        `${method.subject} would let the lock's next holder read the old entry; put @Locked above it`,
      )
    },
    checkProvider: findCache,
    define(node) {
      // A shutdown must not come between the change and the removal.
      const { calls, stopping } = node.part('cache eviction', name, {}, () => {
        const calls = trackCalls(node, decorator)
        const { running, stopping } = createLifecycle(decorator, { drain: calls.drain })
        return { ...running, calls, stopping }
      })
      return (call) => {
        stopping.throwIfAborted()
        return calls.run(() => runAndEvict(findCache(node), call))
      }
    },
  })
}

/** Runs the method under a key of the `lock` of this name. */
export function Locked<Provider, Method extends AsyncMethod>(
  name: string,
  options: NoInfer<LockedOptions<Provider, Method>>,
): AsyncMethodDecorator<Provider, Method> {
  const decorator = requireArguments('Locked', name, options, ['key'])
  const { key: keyOf, waitMs, ...lockOptions } = options
  if (waitMs !== undefined) requireInteger(`waitMs of ${decorator}`, waitMs, 0, 86_400_000)
  const wait = waitMs === undefined ? {} : { waitMs }

  return wrapMethod(decorator, {
    isLock: true,
    checkMethod: requireWholeMethod,
    define(node) {
      const locks = lock(node, name, lockOptions)
      return (call) => {
        const key = call.key(keyOf)
        function work(): Promise<unknown> {
          call.requireSameKey(keyOf, key)
          return call.proceed()
        }
        return locks.run(key, work, call.caller ? { ...wait, signal: call.caller.signal } : wait)
      }
    },
  })
}

/**
 * Runs the method under the `policy` of this name. An `HttpException` with a status below 500, except 408 and 429, is an answer
 * and no failure: it is not retried, counted by a circuit breaker or replaced by the fallback.
 */
export function Guarded<Provider, Method extends AsyncMethod>(
  name: string,
  options: NoInfer<GuardedOptions<Provider, Method>>,
): AsyncMethodDecorator<Provider, Method> {
  const decorator = requireArguments('Guarded', name, options, ['rules'])
  requireKnownOptions(decorator, options, guardedNames)
  const { rules, key, fallback } = options
  requireRules(name, rules)

  async function run(guard: Policy, call: MethodCall): Promise<unknown> {
    const runOptions = fallback && { fallback: (error: unknown) => call.apply(fallback, error) }
    const result = await guard.run(
      (attempt) => call.proceed(attempt).catch(toRejection),
      runOptions,
    )
    if (result instanceof Rejection) throw result.error
    return result
  }

  return wrapMethod(decorator, {
    abandonsMethod: rules.some(
      (one) => 'execute' in one || ['timeout', 'hedge'].includes(one.rule),
    ),
    hasFallback: fallback !== undefined,
    define(node) {
      if (key === undefined) {
        const guard = policy(node, name, rules)
        return (call) => run(guard, call)
      }
      const guards = keyedPolicy(node, name, rules)
      return (call) => guards.use(call.key(key), (guard) => run(guard, call))
    },
  })
}

/** Carries the caller's own error through a policy, as a result. */
class Rejection {
  readonly error: unknown

  constructor(error: unknown) {
    this.error = error
  }
}

function toRejection(error: unknown): Rejection {
  const status = error instanceof load('@nestjs/common').HttpException ? error.getStatus() : 500
  if (status >= 500 || status === 408 || status === 429) throw error
  return new Rejection(error)
}

/** @returns the decorator, as messages show it. */
function requireArguments(
  kind: string,
  name: string,
  options: object,
  required: readonly string[],
): string {
  requireText(`name of @${kind}`, name, 100)
  const decorator = `@${kind}("${name}")`
  requireObject(`options of ${decorator}`, options as Record<string, unknown>, required)
  for (const option of ['key', 'tags', 'fallback']) {
    const value = Reflect.get(options, option)
    if (value !== undefined || required.includes(option))
      requireFunction(`${option} of ${decorator}`, value)
  }
  return decorator
}
