/**
 * Replaces a provider's method on its prototype, so that calls within the provider are wrapped too. Applications may share a
 * class, so each instance has its application's node in an injected property.
 */
import type { DiscoveryService } from '@nestjs/core'
import { ConfigurationError, InvalidArgumentError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { type CacheKey, toKeyText } from '../../features/caches/entries/keys.ts'
import { load } from './packages.ts'
import { HOLDFAST_NODE } from './tokens.ts'

export type AsyncMethod = (...args: never[]) => Promise<unknown>

/** A decorator for a method that returns a promise. */
export type AsyncMethodDecorator<Provider, Method> = (
  provider: Provider,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void

export interface Wrapper {
  /** Defines the feature, once for each node. @returns what runs in place of the method. */
  define(node: HoldfastNode): (call: MethodCall) => Promise<unknown>
  /** Runs at the start of the application, after every `onModuleInit`. */
  check?(node: HoldfastNode): void
}

type AnyFunction = (...args: never[]) => unknown

const wrappersMark = 'holdfast:wrappers'

export class MethodCall {
  /** `@Cached("products") of Catalog.find` */
  readonly subject: string
  readonly #method: AnyFunction
  readonly #provider: unknown
  readonly #args: readonly unknown[]

  constructor(subject: string, method: AnyFunction, provider: unknown, args: readonly unknown[]) {
    this.subject = subject
    this.#method = method
    this.#provider = provider
    this.#args = args
  }

  /** Calls a function of the options as the method is called. */
  apply(option: AnyFunction, ...first: unknown[]): unknown {
    return Reflect.apply(option, this.#provider, [...first, ...this.#args])
  }

  key(keyOf: AnyFunction): string {
    return toKeyText(`key of ${this.subject}`, this.apply(keyOf) as CacheKey)
  }

  /** The method begins later than its call, and must not work on other arguments than those of its key. */
  requireSameKey(keyOf: AnyFunction, key: string): void {
    if (this.key(keyOf) === key) return
    throw new InvalidArgumentError(
      `key of ${this.subject} has changed since the call; expected arguments that stay as they are, so pass a copy`,
    )
  }

  async proceed(): Promise<unknown> {
    const result = await this.apply(this.#method)
    if (!load('rxjs').isObservable(result)) return result
    throw new InvalidArgumentError(
      `${this.subject} got an Observable, whose work begins after the method has returned; return lastValueFrom(…)`,
    )
  }
}

/** @param decorator for messages: `@Cached("products")`. */
export function wrapMethod<Provider, Method>(
  decorator: string,
  { define, check }: Wrapper,
): AsyncMethodDecorator<Provider, Method> {
  const defined = new WeakMap<HoldfastNode, ReturnType<typeof define>>()
  function defineOnce(node: HoldfastNode): ReturnType<typeof define> {
    const around = defined.get(node) ?? define(node)
    defined.set(node, around)
    return around
  }

  return (prototype, name, descriptor) => {
    const method = descriptor?.value as AnyFunction
    const isMethod = typeof prototype === 'object' && typeof method === 'function'
    if (!isMethod || method.constructor.name.includes('Generator')) {
      throw new ConfigurationError(
        `${decorator} expects an instance method that returns a promise, and experimentalDecorators`,
      )
    }
    const target: object = Object(prototype)
    const subject = `${decorator} of ${target.constructor.name}.${String(name)}`
    async function wrapped(this: unknown, ...args: unknown[]): Promise<unknown> {
      const node: HoldfastNode | undefined = Object(this)[HOLDFAST_NODE]
      if (node !== undefined) return defineOnce(node)(new MethodCall(subject, method, this, args))
      throw new ConfigurationError(
        `${subject} has no node; call it on a provider of an application with HoldfastModule, and not in the constructor`,
      )
    }
    const { Inject } = load('@nestjs/common')
    const earlier = wrappersOf(target)
    if (earlier.length === 0) Inject(HOLDFAST_NODE)(target, HOLDFAST_NODE)
    Reflect.defineMetadata(wrappersMark, [...earlier, { define: defineOnce, check }], target)
    copyMetadata(method, wrapped)
    descriptor.value = wrapped as Method
  }
}

/** NestJS keeps routes, guards and the like on the function itself, and reads its name. */
function copyMetadata(from: AnyFunction, to: AnyFunction): void {
  for (const key of Reflect.getOwnMetadataKeys(from))
    Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, from), to)
  Object.defineProperties(to, Object.getOwnPropertyDescriptors(from))
}

function wrappersOf(target: unknown): readonly Wrapper[] {
  if (typeof target !== 'object' || target === null) return []
  return Reflect.getMetadata(wrappersMark, target) ?? []
}

/**
 * Defines the features of all wrapped methods, so that wrong options stop the start. Gives the node to the providers of
 * `useFactory` and `useValue`, into which NestJS injects nothing.
 * @returns the wrappers of the providers that exist.
 */
export function connectProviders(discovery: DiscoveryService, node: HoldfastNode): Wrapper[] {
  const providers = [...discovery.getProviders(), ...discovery.getControllers()]
  return providers.flatMap(({ instance, token }) => {
    const wrappers = wrappersOf(instance)
    if (wrappers.length > 0) instance[HOLDFAST_NODE] = node
    // A test may have replaced the class with a mock, while another provider still evicts from its cache.
    const ofToken = wrappersOf(Object(token).prototype)
    for (const { define } of [...wrappers, ...ofToken]) define(node)
    return wrappers
  })
}
