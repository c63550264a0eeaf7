/**
 * The descriptors of gRPC's health and reflection services, as `FileDescriptorProto` in JSON. The names and numbers are
 * those of the protocols.
 */

/** @param type a scalar, or the full name of a message. */
function field(name: string, number: number, type = 'string', more: object = {}): object {
  const typed = type.startsWith('.')
    ? { type: 'TYPE_MESSAGE', typeName: type }
    : { type: `TYPE_${type.toUpperCase()}` }
  const jsonName = name.replace(/_(.)/g, (_, first: string) => first.toUpperCase())
  return { name, jsonName, number, label: 'LABEL_OPTIONAL', ...typed, ...more }
}

const message = (name: string, ...fields: object[]): object => ({ name, field: fields })
const repeated = { label: 'LABEL_REPEATED' }
const oneOf = { oneofIndex: 0 }

export function healthDescriptor(): string {
  const inputType = '.grpc.health.v1.HealthCheckRequest'
  const outputType = '.grpc.health.v1.HealthCheckResponse'
  const statuses = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN']
  const method = [
    { name: 'Check', inputType, outputType },
    { name: 'Watch', inputType, outputType, serverStreaming: true },
  ]
  return JSON.stringify({
    name: 'grpc/health/v1/health.proto',
    package: 'grpc.health.v1',
    syntax: 'proto3',
    service: [{ name: 'Health', method }],
    messageType: [
      message('HealthCheckRequest', field('service', 1)),
      {
        name: 'HealthCheckResponse',
        field: [field('status', 1, 'enum', { typeName: `${outputType}.ServingStatus` })],
        enumType: [
          { name: 'ServingStatus', value: statuses.map((name, number) => ({ name, number })) },
        ],
      },
    ],
  })
}

export function reflectionDescriptor(version: string): string {
  const own = (name: string): string => `.grpc.reflection.${version}.${name}`
  const info = {
    name: 'ServerReflectionInfo',
    inputType: own('ServerReflectionRequest'),
    outputType: own('ServerReflectionResponse'),
    clientStreaming: true,
    serverStreaming: true,
  }
  return JSON.stringify({
    name: `grpc/reflection/${version}/reflection.proto`,
    package: `grpc.reflection.${version}`,
    syntax: 'proto3',
    service: [{ name: 'ServerReflection', method: [info] }],
    messageType: [
      {
        name: 'ServerReflectionRequest',
        oneofDecl: [{ name: 'message_request' }],
        field: [
          field('host', 1),
          field('file_by_filename', 3, 'string', oneOf),
          field('file_containing_symbol', 4, 'string', oneOf),
          field('file_containing_extension', 5, own('ExtensionRequest'), oneOf),
          field('all_extension_numbers_of_type', 6, 'string', oneOf),
          field('list_services', 7, 'string', oneOf),
        ],
      },
      {
        name: 'ServerReflectionResponse',
        oneofDecl: [{ name: 'message_response' }],
        field: [
          field('valid_host', 1),
          field('original_request', 2, info.inputType),
          field('file_descriptor_response', 4, own('FileDescriptorResponse'), oneOf),
          field('all_extension_numbers_response', 5, own('ExtensionNumberResponse'), oneOf),
          field('list_services_response', 6, own('ListServiceResponse'), oneOf),
          field('error_response', 7, own('ErrorResponse'), oneOf),
        ],
      },
      message(
        'ExtensionRequest',
        field('containing_type', 1),
        field('extension_number', 2, 'int32'),
      ),
      message('FileDescriptorResponse', field('file_descriptor_proto', 1, 'bytes', repeated)),
      message(
        'ExtensionNumberResponse',
        field('base_type_name', 1),
        field('extension_number', 2, 'int32', repeated),
      ),
      message('ListServiceResponse', field('service', 1, own('ServiceResponse'), repeated)),
      message('ServiceResponse', field('name', 1)),
      message('ErrorResponse', field('error_code', 1, 'int32'), field('error_message', 2)),
    ],
  })
}
