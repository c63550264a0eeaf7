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
  /** Its call can end while the method still runs. */
  readonly abandonsMethod?: boolean
  readonly isLock?: boolean
  /** Its result need not come from the method. */
  readonly hasFallback?: boolean
  /** Defines the feature, once for each node. @returns what runs in place of the method. */
  define(node: HoldfastNode): (call: MethodCall) => Promise<unknown>
  /** Runs when it is put on a method. @param below the wrappers that it encloses. */
  checkMethod?(method: DecoratedMethod, below: readonly Wrapper[]): void
  /** Runs for each provider at the start of the application, after every `onModuleInit`. */
  checkProvider?(node: HoldfastNode, provider: object, name: string | symbol, token: unknown): void
}

export interface DecoratedMethod {
  /** `@Cached("products") of Catalog.find` */
  readonly subject: string
  readonly prototype: object
  readonly name: string | symbol
}

type AnyFunction = (...args: never[]) => unknown
type Decoration = DecoratedMethod & Wrapper & { readonly method: AnyFunction }

/** Its signal aborts when the wrapper above has given up. It is a getter, because a signal is expensive to create. */
interface Caller {
  readonly signal: AbortSignal
}

const decorationsMark = 'holdfast:decorations'
/** By the function that has replaced the method. */
const decorations = new WeakMap<AnyFunction, Decoration>()

export class MethodCall {
  readonly decoration: Decoration
  readonly provider: object
  readonly caller: Caller | undefined
  readonly #args: readonly unknown[]

  constructor(decoration: Decoration, provider: object, args: readonly unknown[], caller?: Caller) {
    this.decoration = decoration
    this.provider = provider
    this.caller = caller
    this.#args = args
  }

  async run(): Promise<unknown> {
    const { subject, define } = this.decoration
    const node: HoldfastNode | undefined = Object(this.provider)[HOLDFAST_NODE]
    if (node !== undefined) return define(node)(this)
    throw new ConfigurationError(
      `${subject} has no node; call it on a provider of an application with HoldfastModule, and not in the constructor`,
    )
  }

  /** Calls a function of the options as the method is called. */
  apply(option: AnyFunction, ...first: unknown[]): unknown {
    return Reflect.apply(option, this.provider, [...first, ...this.#args])
  }

  key(keyOf: AnyFunction): string {
    return this.#toText('key', this.apply(keyOf))
  }

  /** @param listOf returns one key or tag, or a list. */
  list(what: 'key' | 'tag', listOf: AnyFunction | undefined): string[] {
    const values = listOf === undefined ? [] : [this.apply(listOf)].flat()
    return values.map((value) => this.#toText(what, value))
  }

  #toText(what: string, value: unknown): string {
    const subject = `${what} of ${this.decoration.subject}`
    const text = toKeyText(subject, value as CacheKey)
    // An object in a template gives all calls the same key.
    const [object] = /\[object \w+\]/.exec(text) ?? []
    if (object === undefined) return text
    throw new InvalidArgumentError(`${subject} is text with ${object}; use a field of that object`)
  }

  /** The method begins later than its call, and must not work on other arguments than those of its key. */
  requireSameKey(keyOf: AnyFunction, key: string): void {
    if (this.key(keyOf) === key) return
    throw new InvalidArgumentError(
      `key of ${this.decoration.subject} has changed since the call; expected arguments that stay as they are, so pass a copy`,
    )
  }

  /** Runs the next wrapper, or the method. */
  async proceed(caller: Caller | undefined = this.caller): Promise<unknown> {
    const { subject, method } = this.decoration
    const next = decorations.get(method)
    if (next !== undefined) return new MethodCall(next, this.provider, this.#args, caller).run()
    const result = await this.apply(method)
    if (!load('rxjs').isObservable(result)) return result
    throw new InvalidArgumentError(
      `${subject} got an Observable, whose work begins after the method has returned; return lastValueFrom(…)`,
    )
  }
}

/** @param decorator for messages: `@Cached("products")`. */
export function wrapMethod<Provider, Method>(
  decorator: string,
  wrapper: Wrapper,
): AsyncMethodDecorator<Provider, Method> {
  const defined = new WeakMap<HoldfastNode, ReturnType<Wrapper['define']>>()
  function define(node: HoldfastNode): ReturnType<Wrapper['define']> {
    const around = defined.get(node) ?? wrapper.define(node)
    defined.set(node, around)
    return around
  }

  return (target, name, descriptor) => {
    const method = descriptor?.value as AnyFunction
    const isMethod = typeof target === 'object' && typeof method === 'function'
    if (!isMethod || method.constructor.name.includes('Generator')) {
      throw new ConfigurationError(
        `${decorator} expects an instance method that returns a promise, and experimentalDecorators`,
      )
    }
    const prototype: object = Object(target)
    const subject = `${decorator} of ${prototype.constructor.name}.${String(name)}`
    const decoration = { ...wrapper, define, subject, prototype, name, method }
    const earlier = decorationsOf(prototype)
    const below = earlier.filter((one) => one.prototype === prototype && one.name === name)
    wrapper.checkMethod?.(decoration, below)

    function wrapped(this: object, ...args: unknown[]): Promise<unknown> {
      return new MethodCall(decoration, this, args).run()
    }
    const { Inject } = load('@nestjs/common')
    if (earlier.length === 0) Inject(HOLDFAST_NODE)(prototype, HOLDFAST_NODE)
    Reflect.defineMetadata(decorationsMark, [...earlier, decoration], prototype)
    decorations.set(wrapped, decoration)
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

function decorationsOf(target: unknown): readonly Decoration[] {
  if (typeof target !== 'object' || target === null) return []
  return Reflect.getMetadata(decorationsMark, target) ?? []
}

const providersOf = (discovery: DiscoveryService) => [
  ...discovery.getProviders(),
  ...discovery.getControllers(),
]

/**
 * Defines the features of all wrapped methods, so that wrong options stop the start. Gives the node to the providers of
 * `useFactory` and `useValue`, into which NestJS injects nothing.
 */
export function connectProviders(discovery: DiscoveryService, node: HoldfastNode): void {
  for (const { instance, token } of providersOf(discovery)) {
    const own = decorationsOf(instance)
    if (own.length > 0) instance[HOLDFAST_NODE] = node
    // A test may have replaced the class with a mock, while another provider still evicts from its cache.
    const ofToken = decorationsOf(Object(token).prototype)
    for (const { define } of [...own, ...ofToken]) define(node)
  }
}

export function checkProviders(discovery: DiscoveryService, node: HoldfastNode): void {
  for (const { instance, token, isAlias } of providersOf(discovery)) {
    if (isAlias) continue
    for (const { checkProvider, prototype, name } of decorationsOf(instance)) {
      const isOverridden = instance[name] !== Reflect.get(prototype, name)
      if (!isOverridden) checkProvider?.(node, instance, name, token)
    }
  }
}
