/**
 * The NestJS module: provides the node, starts it with the application, and stops it in the shutdown hooks.
 * Consumers and cron jobs drain first. The node stops after the HTTP server, so the last requests can still use it.
 */

import type { ArgumentsHost, DynamicModule, ExceptionFilter, FactoryProvider } from '@nestjs/common'
import type { ApplicationConfig, DiscoveryService, HttpAdapterHost } from '@nestjs/core'
import { errorReport, errorText } from '../../core/errors/describe-error.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import {
  drainMsOf,
  requireBoolean,
  requireFunction,
  requireNode,
  requireObject,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode, StopOptions } from '../../core/ports/node.ts'
import type { JobOptions } from '../../features/jobs/job/types.ts'
import type { WorkflowOptions } from '../../features/jobs/workflow/types.ts'
import type { QueueOptions } from '../../features/messaging/queue/queue.ts'
import type { Sessions } from '../../features/stores/sessions/sessions.ts'
import { type HealthOptions, healthStep } from '../core/health.ts'
import { callbackMiddleware, type NodeRequest, sendReply } from '../core/node-exchange.ts'
import { errorReply, isHttpError } from '../core/problems.ts'
import { type SessionCookieOptions, sessionStep } from '../core/session.ts'
import { tracedMiddleware } from '../core/traced.ts'
import type { Application } from './application.ts'
import {
  type AsyncRegistration,
  Features,
  featureModule,
  featuresToken,
  type JobRegistration,
  type QueueRegistration,
  type SchedulesRegistration,
  type WorkflowRegistration,
} from './features.ts'
import { load } from './packages.ts'
import { schedulesModule } from './schedule-sets.ts'
import { HOLDFAST_NODE, HOLDFAST_OPTIONS } from './tokens.ts'
import { defineWorkers } from './workers.ts'
import { checkProviders, connectProviders } from './wrapped-methods.ts'

export interface HoldfastModuleOptions<Data>
  extends StopOptions,
    HealthOptions,
    SessionCookieOptions {
  /** The node that the module provides to the application. */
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
  /**
   * With `false`, no work is taken until you call `node.start()`.
   * @defaultValue true
   */
  readonly autoStart?: boolean
  /**
   * With `false`, processors, consumers and cron jobs stay idle, so a web server can load the same modules as its workers.
   * @defaultValue true
   */
  readonly workers?: boolean
}

export interface HoldfastModuleAsyncOptions<Data> {
  /** The modules that export the providers in `inject`. */
  readonly imports?: DynamicModule['imports']
  /** The providers to pass to `useFactory`, in order. */
  readonly inject?: FactoryProvider['inject']
  /** Gets the providers of `inject`. It runs once for each application, so each can have its own node. */
  readonly useFactory: (
    ...injected: never[]
  ) => HoldfastModuleOptions<Data> | Promise<HoldfastModuleOptions<Data>>
}

type Options = HoldfastModuleOptions<unknown>
type Middleware = readonly ReturnType<typeof callbackMiddleware>[]

const names = optionNames<HoldfastModuleOptions<unknown>>({
  node: true,
  sessions: true,
  problems: true,
  traced: true,
  autoStart: true,
  workers: true,
  drainMs: true,
  ready: true,
  cookie: true,
  secure: true,
  sameSite: true,
  origins: true,
})

/**
 * The NestJS module. It provides the node, starts it with the application, and shuts it down gracefully in the shutdown
 * hooks.
 */
// biome-ignore lint/complexity/noStaticOnlyClass: NestJS knows a module by its class.
export class HoldfastModule {
  /** A global module. It also answers `/healthz` and `/readyz`. For SIGTERM, call `app.enableShutdownHooks()`. */
  static forRoot<Data>(options: HoldfastModuleOptions<Data>): DynamicModule {
    const checked = validateOptions(options as Options)
    return rootModule({ useFactory: () => checked })
  }

  /** As `forRoot`, with options from a factory that can inject providers such as `ConfigService`. */
  static forRootAsync<Data>(options: HoldfastModuleAsyncOptions<Data>): DynamicModule {
    requireObject('options of HoldfastModule.forRootAsync', options, ['useFactory'])
    const { useFactory } = options
    requireFunction('useFactory of HoldfastModule.forRootAsync', useFactory)
    return rootModule({
      ...options,
      useFactory: async (...injected) =>
        validateOptions((await useFactory(...injected)) as Options),
    })
  }

  /** Provides queues to the importing module, for `@InjectQueue` and `@Processor`. */
  static registerQueue(...queues: readonly QueueRegistration[]): DynamicModule {
    return featureModule('queue', queues)
  }

  /** Provides jobs to the importing module, for `@InjectJob` and `@Processor`. */
  static registerJob(...jobs: readonly JobRegistration[]): DynamicModule {
    return featureModule('job', jobs)
  }

  /** Provides workflows to the importing module, for `@InjectWorkflow` and `@Processor`. List all versions in one call. */
  static registerWorkflow(...workflows: readonly WorkflowRegistration[]): DynamicModule {
    return featureModule('workflow', workflows)
  }

  /** As `registerQueue`, with options from factories that can inject providers. */
  static registerQueueAsync(
    ...queues: readonly AsyncRegistration<QueueOptions<unknown>>[]
  ): DynamicModule {
    return featureModule('queue', queues)
  }

  /** As `registerJob`, with options from factories that can inject providers. */
  static registerJobAsync(
    ...jobs: readonly AsyncRegistration<JobOptions<unknown, unknown, unknown>>[]
  ): DynamicModule {
    return featureModule('job', jobs)
  }

  /** As `registerWorkflow`, with options from factories that can inject providers. */
  static registerWorkflowAsync(
    ...workflows: readonly AsyncRegistration<WorkflowOptions>[]
  ): DynamicModule {
    return featureModule('workflow', workflows)
  }

  /** Provides sets of `schedules()` to the importing module, for `@InjectSchedules`. */
  static registerSchedules(...sets: readonly SchedulesRegistration[]): DynamicModule {
    return schedulesModule(sets)
  }
}

function validateOptions(options: Options): Options {
  requireObject('options of HoldfastModule', options, ['node'])
  const { node, problems = true, traced = false, autoStart = true, workers = true } = options
  requireNode(node)
  checkOptionNames(node, 'HoldfastModule', options, names)
  requireBoolean('problems', problems)
  requireBoolean('traced', traced)
  requireBoolean('autoStart', autoStart)
  requireBoolean('workers', workers)
  drainMsOf(options)
  createMiddleware(node, options) // checks the remaining options
  return options
}

/** Everything gets the node by its token, so that a test can override it. */
function rootModule({
  imports = [],
  inject = [],
  useFactory,
}: HoldfastModuleAsyncOptions<unknown>): DynamicModule {
  const { APP_FILTER, ApplicationConfig, DiscoveryModule, DiscoveryService, HttpAdapterHost } =
    load('@nestjs/core')
  return {
    module: HoldfastModule,
    global: true,
    imports: [...imports, DiscoveryModule, middlewareModule()],
    exports: [HOLDFAST_NODE, HOLDFAST_OPTIONS, featuresToken],
    providers: [
      {
        provide: HOLDFAST_OPTIONS,
        inject,
        useFactory: useFactory as FactoryProvider['useFactory'],
      },
      {
        provide: HOLDFAST_NODE,
        inject: [HOLDFAST_OPTIONS],
        useFactory: ({ node }: Options) => node,
      },
      {
        provide: featuresToken,
        inject: [HOLDFAST_NODE],
        useFactory: (node: HoldfastNode) => new Features(node),
      },
      {
        provide: 'holdfast:lifecycle',
        inject: [HOLDFAST_NODE, HOLDFAST_OPTIONS, featuresToken, DiscoveryService],
        useFactory: createHooks,
      },
      {
        provide: APP_FILTER,
        inject: [HttpAdapterHost, HOLDFAST_OPTIONS, ApplicationConfig],
        useFactory: createProblemFilter,
      },
    ],
  }
}

function createMiddleware(node: HoldfastNode, options: Options): Middleware {
  const { sessions, ready, traced } = options
  const steps = [healthStep(node, ready && { ready })]
  if (sessions !== undefined) steps.push(sessionStep(sessions, options, { isChecked: true }))
  const middleware = steps.map((step) => callbackMiddleware<NodeRequest>(step))
  return traced ? [tracedMiddleware(node), ...middleware] : middleware
}

/** Adds the middleware to the server itself, so that a global prefix does not move the probes. */
function middlewareModule(): DynamicModule {
  class HoldfastMiddleware {
    readonly #host: HttpAdapterHost
    readonly #middleware: Middleware
    constructor(host: HttpAdapterHost, node: HoldfastNode, options: Options) {
      this.#host = host
      this.#middleware = createMiddleware(node, options)
    }
    configure(): void {
      const server = this.#host.httpAdapter
      for (const step of this.#middleware) {
        if (server.getType() === 'fastify') server.getInstance().addHook('onRequest', step)
        else server.use(step)
      }
    }
  }
  const { HttpAdapterHost: host } = load('@nestjs/core')
  load('@nestjs/common').Dependencies(host, HOLDFAST_NODE, HOLDFAST_OPTIONS)(HoldfastMiddleware)
  return { module: HoldfastMiddleware }
}

function createHooks(
  node: HoldfastNode,
  options: Options,
  features: Features,
  discovery: DiscoveryService,
): object {
  const drainMs = drainMsOf(options)
  const runsWorkers = options.workers !== false
  let application: Application | undefined
  // A testing module may be used without `init()`, and the providers of factories do not exist yet.
  connectProviders(discovery, node)
  return {
    onModuleInit: () => connectProviders(discovery, node),
    async onApplicationBootstrap() {
      checkProviders(discovery, node)
      application = await defineWorkers(discovery, { features, drainMs, runsWorkers })
      if (options.autoStart !== false) await node.start()
    },
    onModuleDestroy: () => application?.drain(),
    onApplicationShutdown: () => node.stop({ drainMs }),
  }
}

/**
 * It catches only the errors of Holdfast, so it hides none from the application's own filters. A second filter, which comes
 * after all of those, takes errors with a `status`: NestJS itself reads only `statusCode`.
 */
function createProblemFilter(
  server: HttpAdapterHost,
  { problems = true }: Options,
  config: ApplicationConfig,
): ExceptionFilter {
  const { Catch, HttpException, Logger } = load('@nestjs/common')
  const logger = new Logger('Holdfast')
  class ProblemFilter {
    catch(error: unknown, host: ArgumentsHost): void {
      if (host.getType() !== 'http') throw error
      const http = host.switchToHttp()
      const request = http.getRequest<NodeRequest>()
      const { holdfast: state = {} } = request
      const response = http.getResponse()
      const reply = errorReply(error, state, request)
      if (reply.status >= 500) logger.error(errorText(error), errorReport(error))
      if (state.hasResponded) return
      // Half a response must not look like a whole one.
      if (server.httpAdapter.isHeadersSent(response)) (response.raw ?? response).destroy()
      else sendReply(response, reply)
    }
  }
  class StatusFilter extends ProblemFilter {}
  const hasOnlyStatus = (error: unknown): boolean =>
    isHttpError(error) && !(error instanceof HttpException) && !Object(error).statusCode
  Catch(Object.defineProperty(class {}, Symbol.hasInstance, { value: hasOnlyStatus }))(StatusFilter)
  // NestJS tries filters in reverse order, and adds those of providers after all factories have run.
  if (problems) config.addGlobalFilter(new StatusFilter())
  // A provider cannot be left out once the options are known, so this one then catches a class that is never thrown.
  Catch(problems ? HoldfastError : class {})(ProblemFilter)
  return new ProblemFilter()
}
