/**
 * The Protocol Buffers file of a service: as text for clients, and as a descriptor for the gateway.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { ExposedProcedure } from './exposed-procedure.ts'
import {
  anyValue,
  type ProtoField,
  type ProtoMessage,
  pascalCase,
  protoMessage,
} from './proto-messages.ts'
import type { ServiceRoute } from './service-route.ts'

export interface ProtoFile {
  /** `inventory.v1` */
  readonly package: string
  /** `Inventory` */
  readonly service: string
  readonly methods: readonly ProtoMethod[]
  readonly messages: readonly ProtoMessage[]
}

export interface ProtoMethod {
  readonly name: string
  readonly procedure: ExposedProcedure
  readonly request: ProtoMessage
  readonly response: ProtoMessage
}

const structFile = 'google/protobuf/struct.proto'

/** @throws {ConfigurationError} two names become one. */
export function protoFile(
  { name: service, version }: ServiceRoute['service'],
  procedures: readonly ExposedProcedure[],
): ProtoFile {
  const methods = procedures.map((procedure) => {
    const name = pascalCase(procedure.name)
    const request = protoMessage(`${name}Request`, procedure.input)
    return { name, procedure, request, response: protoMessage(`${name}Response`, procedure.output) }
  })
  const messages = new Map<string, ProtoMessage>()
  const add = (message: ProtoMessage): void => {
    if (messages.has(message.name)) {
      throw new ConfigurationError(`"${service}" has two messages ${message.name}; rename one`)
    }
    messages.set(message.name, message)
    for (const { type } of message.fields) if (typeof type !== 'string') add(type)
  }
  for (const { request, response } of methods) [request, response].forEach(add)
  return {
    package: `${service.replace(/\W/g, '_')}.v${version}`,
    service: pascalCase(service),
    methods,
    messages: [...messages.values()],
  }
}

export function protoText(file: ProtoFile): string {
  const block = (head: string, lines: readonly string[]): string =>
    `${head} {\n${lines.map((line) => `  ${line};\n`).join('')}}\n`
  const methods = file.methods.map(
    ({ name, procedure, request, response }) =>
      `rpc ${name}(${request.name}) returns (${procedure.isStream ? 'stream ' : ''}${response.name})`,
  )
  return [
    `syntax = "proto3";\npackage ${file.package};\nimport "${structFile}";\n`,
    block(`service ${file.service}`, methods),
    ...file.messages.map(({ name, fields }) => block(`message ${name}`, fields.map(fieldText))),
  ].join('\n')
}

function fieldText({ name, number, type, isRepeated, absent }: ProtoField): string {
  const single = absent === 'zero' ? '' : 'optional '
  const jsonName = name.includes('_') ? ` [json_name = "${name}"]` : ''
  const typeName = typeof type === 'string' ? type : type.name
  return `${isRepeated ? 'repeated ' : single}${typeName} ${name} = ${number}${jsonName}`
}

/**
 * A `FileDescriptorProto` in JSON. Reflection shows proto3, as the text does. The gateway reads with proto2, in which every
 * field knows whether it was sent; the wire is the same.
 */
export function protoDescriptor(file: ProtoFile, syntax: 'proto2' | 'proto3'): string {
  const full = ({ name }: ProtoMessage): string => `.${file.package}.${name}`
  const typed = (type: ProtoField['type']): object => {
    if (typeof type !== 'string') return { type: 'TYPE_MESSAGE', typeName: full(type) }
    if (type === anyValue) return { type: 'TYPE_MESSAGE', typeName: `.${type}` }
    return { type: `TYPE_${type.toUpperCase()}` }
  }
  const field = ({ name, number, type, isRepeated }: ProtoField): object => {
    const label = isRepeated ? 'LABEL_REPEATED' : 'LABEL_OPTIONAL'
    return { name, jsonName: name, number, label, ...typed(type) }
  }
  const message = ({ name, fields }: ProtoMessage): object => {
    // proto3 describes an `optional` field as the only member of a oneof.
    const optional = fields.filter(
      ({ absent, isRepeated }) => syntax === 'proto3' && absent !== 'zero' && !isRepeated,
    )
    return {
      name,
      oneofDecl: optional.map(({ number }) => ({ name: `_optional_${number}` })),
      field: fields.map((one) => ({
        ...field(one),
        ...(optional.includes(one) && { proto3Optional: true, oneofIndex: optional.indexOf(one) }),
      })),
    }
  }
  const method = file.methods.map(({ name, procedure, request, response }) => ({
    name,
    inputType: full(request),
    outputType: full(response),
    serverStreaming: procedure.isStream,
  }))
  return JSON.stringify({
    name: `${file.package}.proto`,
    package: file.package,
    dependency: [structFile],
    messageType: file.messages.map(message),
    syntax,
    service: [{ name: file.service, method }],
  })
}
