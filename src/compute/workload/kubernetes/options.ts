/**
 * The options of `toKubernetes()`.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import {
  requireInteger,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../../ports/arguments.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../../ports/options/option-names.ts'
import { requirePattern } from '../specification.ts'

export interface KubernetesOptions {
  /**
   * The container image. Range: 1 to 500 characters.
   * @defaultValue the name of the workload
   */
  readonly image?: string
  /**
   * The Pod Security level that the pods meet. With `restricted` they run as `runAsUser`, without capabilities or privilege
   * escalation, and under the runtime's seccomp profile.
   * @defaultValue `'baseline'`
   */
  readonly podSecurity?: 'baseline' | 'restricted'
  /**
   * The numeric user of the container. Range: 1 to 2_147_483_647.
   * @defaultValue the image's user; with `restricted` 1000, which is `node` in the official images
   */
  readonly runAsUser?: number
  /**
   * The name of a Secret whose keys become environment variables of the container, such as `DATABASE_URL`.
   * @defaultValue none
   */
  readonly envSecret?: string
}

export interface KubernetesSettings {
  readonly image: string
  readonly isRestricted: boolean
  readonly runAsUser: number | undefined
  readonly envSecret: string | undefined
}

const names = optionNames<KubernetesOptions>({
  image: true,
  podSecurity: true,
  runAsUser: true,
  envSecret: true,
})
const secretName = /^(?=.{1,253}$)[a-z\d]([a-z\d-]*[a-z\d])?(\.[a-z\d]([a-z\d-]*[a-z\d])?)*$/

/** @throws {InvalidArgumentError} */
export function kubernetesSettings(
  node: HoldfastNode,
  name: string,
  options: KubernetesOptions | undefined,
): KubernetesSettings {
  requireOptions('options of toKubernetes', options)
  checkOptionNames(node, 'toKubernetes()', options, names)
  const of = `of the workload "${name}"`
  const { image = name, podSecurity = 'baseline', envSecret } = options ?? {}
  requireText(`image ${of}`, image, 500)
  // Kubernetes accepts such a Deployment, and then refuses each of its pods.
  requirePattern(`image ${of}`, image, /^[^\s\u0085](.*[^\s\u0085])?$/s, 'no white space around it')
  requireOneOf(`podSecurity ${of}`, podSecurity, ['baseline', 'restricted'])
  const isRestricted = podSecurity === 'restricted'
  const { runAsUser = isRestricted ? 1_000 : undefined } = options ?? {}
  if (runAsUser !== undefined) requireInteger(`runAsUser ${of}`, runAsUser, 1, 2_147_483_647)
  // The value is not shown: it may be the secret itself.
  if (envSecret !== undefined && !(typeof envSecret === 'string' && secretName.test(envSecret))) {
    throw new InvalidArgumentError(
      `envSecret ${of} is not usable; expected the name of a Secret: up to 253 lower-case letters, digits, inner hyphens and dots`,
    )
  }
  return { image, isRestricted, runAsUser, envSecret }
}
