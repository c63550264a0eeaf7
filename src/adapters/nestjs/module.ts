/**
 * The NestJS module: provides the node, starts it with the application, and stops it in the shutdown hooks.
 * Consumers and cron jobs drain first. The node stops after the HTTP server, so the last requests can still use it.
 */

import type { ArgumentsHost, DynamicModule, ExceptionFilter } from '@nestjs/common'
import type { DiscoveryService, HttpAdapterHost } from '@nestjs/core'
import type { Sessions } from '../../data/sessions/sessions.ts'
import { ConfigurationError, HoldfastError } from '../../errors.ts'
import { drainMsOf, requireBoolean, requireGiven, requireNode } from '../../ports/arguments.ts'
import type { HoldfastNode, Running, StopOptions } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { type HealthOptions, healthStep } from '../core/health.ts'
import { callbackMiddleware, type NodeRequest, sendReply } from '../core/node-exchange.ts'
import { errorReply } from '../core/problems.ts'
import { type SessionCookieOptions, sessionStep } from '../core/session.ts'
import { tracedMiddleware } from '../core/traced.ts'
import { load } from './packages.ts'
import { type Worker, workerMark } from './worker-decorators.ts'

export interface HoldfastModuleOptions<Data>
  extends StopOptions,
    HealthOptions,
    SessionCookieOptions {
  readonly node: HoldfastNode
  /** Every request gets `request.holdfast.session`, before the guards run. */
  readonly sessions?: Sessions<Data>
  /**
   * `false` leaves Holdfast's errors to your own exception filters.
   * @defaultValue true
   */
  readonly problems?: boolean
  /**
   * Records a server span for each request.
   * @defaultValue false
   */
  readonly traced?: boolean
}

const names = optionNames<HoldfastModuleOptions<unknown>>({
  node: true,
  sessions: true,
  problems: true,
  traced: true,
  drainMs: true,
  ready: true,
  cookie: true,
  secure: true,
  sameSite: true,
  origins: true,
})

/** The injection token of the node: `@Inject(HOLDFAST_NODE)`. */
export const HOLDFAST_NODE: symbol = Symbol.for('holdfast.node')

/**
 * The NestJS module. It provides the node, starts it with the application, and shuts it down gracefully in the shutdown
 * hooks.
 */
// biome-ignore lint/complexity/noStaticOnlyClass: NestJS knows a module by its class.
export class HoldfastModule {
  /** A global module. It also answers `/healthz` and `/readyz`. For SIGTERM, call `app.enableShutdownHooks()`. */
  static forRoot<Data>(options: HoldfastModuleOptions<Data>): DynamicModule {
    requireGiven('options of HoldfastModule', options)
    const { node, sessions, problems = true, traced = false } = options
    requireNode(node)
    checkOptionNames(node, 'HoldfastModule', options, names)
    requireBoolean('problems', problems)
    requireBoolean('traced', traced)
    const drainMs = drainMsOf(options)
    const steps = [healthStep(node, options.ready && { ready: options.ready })]
    if (sessions !== undefined) steps.push(sessionStep(sessions, options, { isChecked: true }))
    const middleware = steps.map((step) => callbackMiddleware<NodeRequest>(step))
    if (traced) middleware.unshift(tracedMiddleware(node))
    const { APP_FILTER, DiscoveryModule, DiscoveryService, HttpAdapterHost } = load('@nestjs/core')
    const filter = { provide: APP_FILTER, inject: [HttpAdapterHost], useFactory: problemFilter }
    return {
      module: HoldfastModule,
      global: true,
      imports: [DiscoveryModule, middlewareModule(middleware)],
      exports: [HOLDFAST_NODE],
      providers: [
        { provide: HOLDFAST_NODE, useFactory: () => node },
        {
          provide: 'holdfast:lifecycle',
          inject: [DiscoveryService],
          useFactory: (discovery: DiscoveryService) => lifecycle(node, discovery, drainMs),
        },
        ...(problems ? [filter] : []),
      ],
    }
  }
}

/** On the server itself, so that a global prefix does not move the probes. */
function middlewareModule(
  middleware: readonly ReturnType<typeof callbackMiddleware>[],
): DynamicModule {
  class HoldfastMiddleware {
    readonly #host: HttpAdapterHost
    constructor(host: HttpAdapterHost) {
      this.#host = host
    }
    configure(): void {
      const server = this.#host.httpAdapter
      for (const step of middleware) {
        if (server.getType() === 'fastify') server.getInstance().addHook('onRequest', step)
        else server.use(step)
      }
    }
  }
  load('@nestjs/common').Dependencies(load('@nestjs/core').HttpAdapterHost)(HoldfastMiddleware)
  return { module: HoldfastMiddleware }
}

function lifecycle(node: HoldfastNode, discovery: DiscoveryService, drainMs: number): object {
  let workers: readonly Running[] = []
  return {
    async onApplicationBootstrap() {
      workers = defineWorkers(node, discovery)
      await node.start()
    },
    onModuleDestroy: () => Promise.all(workers.map((worker) => worker.stop({ drainMs }))),
    onApplicationShutdown: () => node.stop({ drainMs }),
  }
}

function defineWorkers(node: HoldfastNode, discovery: DiscoveryService): readonly Running[] {
  const scanner = new (load('@nestjs/core').MetadataScanner)()
  const all = [...discovery.getProviders(), ...discovery.getControllers()]
  const scheduling = all.find(({ token }) => token === 'SCHEDULE_MODULE_OPTIONS')
  const application = { node, runsCronJobs: scheduling?.instance?.cronJobs !== false }
  return all.flatMap((provider) => {
    const { instance, isAlias } = provider
    if (typeof instance !== 'object' || instance === null || isAlias) return []
    const prototype = Object.getPrototypeOf(instance)
    return scanner.getAllMethodNames(prototype).flatMap((name) => {
      const workers: readonly Worker[] = Reflect.getMetadata(workerMark, prototype[name]) ?? []
      if (workers.length > 0 && (provider.isTransient || !provider.isDependencyTreeStatic())) {
        throw new ConfigurationError(
          `${provider.name}.${name} is a consumer or cron job in a scoped provider; expected a singleton provider`,
        )
      }
      return workers.flatMap((worker) => worker(instance[name].bind(instance), application) ?? [])
    })
  })
}

/** It catches only the errors of Holdfast, so it hides none from the application's own filters. */
function problemFilter(server: HttpAdapterHost): ExceptionFilter {
  const { Catch, Logger } = load('@nestjs/common')
  const logger = new Logger('Holdfast')
  class ProblemFilter {
    catch(error: HoldfastError, host: ArgumentsHost): void {
      if (host.getType() !== 'http') throw error
      const http = host.switchToHttp()
      const { holdfast: state = {}, method } = http.getRequest<NodeRequest>()
      const response = http.getResponse()
      const reply = errorReply(error, state, method)
      if (reply.status >= 500) logger.error(error)
      if (state.isAnswered) return
      // Half a response must not look like a whole one.
      if (server.httpAdapter.isHeadersSent(response)) (response.raw ?? response).destroy()
      else sendReply(response, reply)
    }
  }
  Catch(HoldfastError)(ProblemFilter)
  return new ProblemFilter()
}
