/**
 * Exposes a node's stored work as a command, for a console without a node, such as that of `holdfast up`.
 */
import { requireOneOf } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { ActionIntent, ActionResult } from '../work/action-log.ts'
import { createStoredWork } from '../work/stored-work.ts'

export const workCommand = 'work/call'

export interface WorkCall {
  readonly method:
    | 'names'
    | 'list'
    | 'find'
    | 'show'
    | 'history'
    | 'workers'
    | 'act'
    | 'form'
    | 'submit'
    | 'actions'
    | 'record'
    | 'locks'
    | 'lock'
    | 'evict'
    | 'rules'
    | 'ruleHistory'
    | 'setRule'
    | 'unsetRule'
  readonly args: readonly unknown[]
}

/** @returns a function that unregisters the command. */
export function offerWorkCommand(node: HoldfastNode): () => void {
  const { names, list, find, show, history, workers, act, form, submit, log, locks, rules } =
    createStoredWork(node)
  const record = async (intent: ActionIntent, result: ActionResult) =>
    (await log.begin(intent))(result)
  const methods = {
    names,
    list,
    find,
    show,
    history,
    workers,
    act,
    form,
    submit,
    actions: log.list,
    record,
    locks: locks.list,
    lock: locks.show,
    evict: locks.evict,
    rules: rules.list,
    ruleHistory: rules.history,
    setRule: rules.set,
    unsetRule: rules.unset,
  }
  return node.observer.command(workCommand, { access: 'act' }, (input) => {
    const { method, args }: WorkCall = Object(input)
    requireOneOf('method', method, Object.keys(methods))
    return Reflect.apply(methods[method], undefined, args)
  })
}
