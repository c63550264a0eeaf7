/**
 * The command line of `holdfast policy`.
 */
import { existsSync } from 'node:fs'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { type Command, command } from '../command-line/command.ts'
import { optional, required, withDefault } from '../command-line/option.ts'
import { text, wholeNumber } from '../command-line/value-kinds.ts'

export const policy: Command = command({
  name: 'policy',
  about: 'Prints Kubernetes NetworkPolicies from what "allow" says.',
  notes:
    "The module says: export const allow = { inventory: { reserve: ['order'] } }. Give allow.inventory to serve(). " +
    'It may also export "pods", the label for each name that differs from it. All pods are in one namespace. ' +
    'Their other ports, for HTTP or metrics, are closed until a policy of yours opens them.',
  operands: [{ name: 'MODULE', about: 'a JavaScript module that exports "allow"' }],
  options: {
    port: required(wholeNumber(1), 'the port on which the nodes listen'),
    label: withDefault(text('KEY'), 'app.kubernetes.io/name', 'the label that names a pod'),
    'tokens-from': optional(text('NAME,…'), 'the pods whose calls carry tokens'),
  },
  async run({ port, label, 'tokens-from': carriers }, [file = '']) {
    if (!existsSync(file)) {
      throw new InvalidArgumentError(`MODULE is ${shownValue(file)}; expected a file that exists`)
    }
    const { renderNetworkPolicies } = await import('./network-policies.ts')
    const options = { port, label, tokensFrom: carriers?.split(',') }
    process.stdout.write(renderNetworkPolicies(await import(pathToFileURL(file).href), options))
    return 0
  },
})
