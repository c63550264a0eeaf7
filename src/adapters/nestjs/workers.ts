/**
 * Finds the processors, consumers, listeners and cron jobs among an application's providers, and defines them on its node.
 */
import type { DiscoveryService, ModuleRef } from '@nestjs/core'
import { ConfigurationError } from '../../core/errors/errors.ts'
import { type Application, type ApplicationPlan, createApplication } from './application.ts'
import type { Process } from './features.ts'
import { addHandler, addWorkflowWorkers } from './handlers.ts'
import { load } from './packages.ts'
import { hostedWorkers, type ProcessorMark, processorMark, resolveOptions } from './processor.ts'
import { defineSchedules } from './schedule-sets.ts'
import { type MethodMark, workerMark } from './worker-decorators.ts'

type Provider = ReturnType<DiscoveryService['getProviders']>[number]

const isSingleton = (provider: Provider): boolean =>
  !provider.isTransient && provider.isDependencyTreeStatic()

export async function defineWorkers(
  discovery: DiscoveryService,
  plan: Omit<ApplicationPlan, 'tokens' | 'runsCronJobs'>,
): Promise<Application> {
  const all = [...discovery.getProviders(), ...discovery.getControllers()]
  const tokens = new Set(all.map(({ token }) => token))
  const scheduling = all.find(({ token }) => token === 'SCHEDULE_MODULE_OPTIONS')
  const runsCronJobs = plan.runsWorkers && scheduling?.instance?.cronJobs !== false
  const application = createApplication({ ...plan, tokens, runsCronJobs })
  for (const provider of all) {
    const { instance, isAlias } = provider
    if (typeof instance !== 'object' || instance === null || isAlias) continue
    const type: unknown = instance.constructor
    const mark: ProcessorMark | undefined =
      typeof type === 'function' ? Reflect.getMetadata(processorMark, type) : undefined
    const drainsFirst = addMethods(application, provider, mark?.name)
    if (mark !== undefined) addProcessor(application, provider, mark)
    if (isSingleton(provider) && (drainsFirst || mark !== undefined))
      delayDestroy(application, provider)
  }
  await addWorkflowWorkers(application)
  await defineSchedules(plan.features, tokens)
  return application
}

/** @returns whether one of them needs the drain to end before the provider is destroyed. */
function addMethods(
  application: Application,
  provider: Provider,
  processorName: string | undefined,
): boolean {
  const { instance } = provider
  const scanner = new (load('@nestjs/core').MetadataScanner)()
  const prototype = Object.getPrototypeOf(instance)
  const marked = scanner.getAllMethodNames(prototype).flatMap((name) => {
    const marks: readonly MethodMark[] = Reflect.getMetadata(workerMark, prototype[name]) ?? []
    return marks.map((mark) => ({ name, mark }))
  })
  let drainsFirst = false
  function drainBeforeDestroy(): void {
    drainsFirst = true
  }
  for (const { name, mark } of marked) {
    const subject = `${provider.name}.${name}`
    if (!isSingleton(provider)) {
      throw new ConfigurationError(
        `${subject} is a consumer or cron job in a scoped provider; expected a singleton provider, also for a listener`,
      )
    }
    const call = instance[name].bind(instance)
    mark({ application, subject, instance, processorName, call, drainBeforeDestroy })
  }
  return drainsFirst
}

function addProcessor(application: Application, provider: Provider, mark: ProcessorMark): void {
  const { instance } = provider
  const { name } = mark
  const subject = `@Processor("${name}") of ${instance.constructor.name}`
  if (typeof mark.options === 'function' && !isSingleton(provider)) {
    throw new ConfigurationError(
      `${subject} gets its options from a scoped provider; expected a singleton provider, or an object`,
    )
  }
  const options = resolveOptions(subject, mark.options, instance)
  const process = bindProcess(provider, subject)
  const worker = addHandler(application, { subject, name, options, process })
  if (worker !== undefined) hostedWorkers.set(instance, worker)
}

/** NestJS destroys a module before those that it imports, so the drain ends before they close their connections. */
function delayDestroy({ drain }: Application, { instance }: Provider): void {
  const { onModuleDestroy } = instance
  instance.onModuleDestroy = async (): Promise<void> => {
    await drain()
    await onModuleDestroy?.call(instance)
  }
}

function bindProcess(provider: Provider, subject: string): Process {
  const { instance, host, token } = provider
  if (isSingleton(provider)) {
    if (typeof instance.process !== 'function')
      throw new ConfigurationError(`${subject} has no method process()`)
    return (...values) => instance.process(...values)
  }
  const { ContextIdFactory, ModuleRef: moduleToken } = load('@nestjs/core')
  const module = host?.getProviderByKey(moduleToken).instance as ModuleRef
  return async (...values) => {
    const context = ContextIdFactory.create()
    module.registerRequestByContextId(values[1], context)
    const scoped = await module.resolve<unknown, { readonly process: Process }>(token, context)
    return scoped.process(...values)
  }
}
