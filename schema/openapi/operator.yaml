openapi: 3.1.0
info:
  title: Beckon Operator API
  version: "1"
  summary: Generated from package api by `make generate`. Do not edit.
  description: |-
    The API for managing a fleet. See docs/operator-api.md for a guide.

    The server rejects unknown request fields and query parameters. Field names are case-sensitive, and duplicates are rejected. Newer servers may add response fields and enum values. Unknown values are omitted, never null. String length limits are in bytes. JSON bodies are limited to 1 MiB, and requests may use `Content-Encoding: gzip`.

    Errors are RFC 9457 problem documents with a `code`; `type` links to an explanation. A response in any other format comes from an intermediary, such as a proxy, and does not mean that the server rejected the request.
  license:
    name: Apache 2.0
    identifier: Apache-2.0
servers:
  - url: http://127.0.0.1:8080
    description: Default operator listener
security:
  - operatorToken: []
paths:
  /healthz:
    get:
      operationId: Healthz
      tags:
        - healthz
      summary: The liveness check
      description: Healthz is the liveness check. It requires no credentials.
      security: []
      responses:
        "200":
          description: 'OK: the result of a successful health check'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/HealthResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "500":
          $ref: '#/components/responses/Problem500.internal'
  /readyz:
    get:
      operationId: Readyz
      tags:
        - readyz
      summary: The readiness check
      description: Readyz is the readiness check. It succeeds if the database accepts
        writes and the server is not shutting down. It requires no credentials. Like
        Healthz, it is also served on the agent listener.
      security: []
      responses:
        "200":
          description: 'OK: the result of a successful health check'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/HealthResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/status:
    get:
      operationId: GetStatus
      tags:
        - status
      summary: Returns server information and a summary of the fleet
      security:
        - operatorToken:
            - read
      responses:
        "200":
          description: 'OK: a summary of the server and the fleet'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Status'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /metrics:
    get:
      operationId: GetMetrics
      tags:
        - metrics
      summary: Returns server and fleet metrics in Prometheus or OpenMetrics format
      description: GetMetrics returns server and fleet metrics in Prometheus or OpenMetrics
        format. See docs/monitoring.md.
      security:
        - operatorToken:
            - read
      responses:
        "200":
          description: OK
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            text/plain:
              schema:
                type: string
            application/openmetrics-text:
              schema:
                type: string
            application/vnd.google.protobuf:
              schema:
                type: string
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/servers:
    get:
      operationId: ListServers
      tags:
        - servers
      summary: Lists the servers that share the database, ordered by name
      description: ListServers lists the servers that share the database, ordered
        by name. With SQLite there is exactly one. A server that has stopped or is
        offline is listed for a day, or until another one starts with the same name.
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/ServerPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/ca:
    get:
      operationId: GetCA
      tags:
        - ca
      summary: Returns the fleet CA and the progress of any rotation
      description: GetCA returns the fleet CA and the progress of any rotation. See
        PROTOCOL.md, "CA rotation".
      security:
        - operatorToken:
            - read
      responses:
        "200":
          description: 'OK: the status of the fleet''s certificate authority'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CA'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/ca/stage:
    post:
      operationId: StageCA
      tags:
        - ca
      summary: Starts a CA rotation
      description: StageCA starts a CA rotation. It generates a new CA, signing key
        and encryption key and publishes the public keys to nodes. The old keys remain
        valid. It has no effect if a rotation is in progress.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/StageCARequest'
      responses:
        "200":
          description: 'OK: the status of the fleet''s certificate authority'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CA'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/ca/finish:
    post:
      operationId: FinishCA
      tags:
        - ca
      summary: Completes a CA rotation by deleting the old keys
      description: FinishCA completes a CA rotation by deleting the old keys. Unless
        forced, it fails with ca_rotation_incomplete while any node is pending. It
        has no effect if no rotation is in progress.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/FinishCARequest'
      responses:
        "200":
          description: 'OK: the status of the fleet''s certificate authority'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CA'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.ca_rotation_incomplete.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/join-tokens:
    post:
      operationId: CreateJoinToken
      tags:
        - join-tokens
      summary: Creates a single-use join token, and a node that is pending until a
        machine or cluster joins with that token
      description: CreateJoinToken creates a single-use join token, and a node that
        is pending until a machine or cluster joins with that token. The secret is
        returned only in this response. A retry with the same idempotency key returns
        a new secret for the same token ID, or fails with token_used if the token
        has been used or revoked. See PROTOCOL.md, "Join tokens".
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CreateJoinTokenRequest'
      responses:
        "201":
          description: 'Created: a new join token with everything needed to use it'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CreatedJoinToken'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.name_taken.node_inactive.token_used.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListJoinTokens
      tags:
        - join-tokens
      summary: Lists join tokens, newest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/JoinTokenPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/join-tokens/{id}:
    delete:
      operationId: RevokeJoinToken
      tags:
        - join-tokens
      summary: Revokes an unused join token and its pending node
      description: RevokeJoinToken revokes an unused join token and its pending node.
        It fails with token_used if a node has already joined with it.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the metadata of a join token, without its secret'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/JoinToken'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.token_used'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes:
    get:
      operationId: ListNodes
      tags:
        - nodes
      summary: Lists nodes, sorted by name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: status
          in: query
          schema:
            $ref: '#/components/schemas/NodeStatus'
        - name: q
          in: query
          description: Only nodes whose name or hostname contains this text, ignoring
            case.
          schema:
            type: string
        - name: label
          in: query
          description: Only nodes that have all of these labels, as key=value pairs
            separated by commas.
          schema:
            type: string
        - name: presence
          in: query
          schema:
            $ref: '#/components/schemas/Presence'
        - name: joined
          in: query
          description: Only nodes that are active or awaiting approval.
          schema:
            type: boolean
        - name: kind
          in: query
          description: Only nodes of this kind.
          schema:
            $ref: '#/components/schemas/NodeKind'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}:
    get:
      operationId: GetNode
      tags:
        - nodes
      summary: Returns a node
      security:
        - operatorToken:
            - read
      parameters:
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a machine or Kubernetes cluster that runs an agent'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Node'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    patch:
      operationId: UpdateNode
      tags:
        - nodes
      summary: Changes a node's name, labels or availability
      description: UpdateNode changes a node's name, labels or availability. Labels
        also determine which secret sets and SSH grants the node receives. Changing
        the labels or the name requires the admin scope. Apps that are placed on the
        node by name stay on it after a rename. The node must be active or awaiting
        approval. Apps are added and removed in the background.
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/UpdateNodeRequest'
      responses:
        "200":
          description: 'OK: a changed node and the effect on its apps'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodeUpdate'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.name_taken.node_inactive.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.secrets_too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteNode
      tags:
        - nodes
      summary: Revokes a node if necessary and removes it from the list of nodes
      description: DeleteNode revokes a node if necessary and removes it from the
        list of nodes. Unless forced, it fails with node_in_use if the node is active
        and has apps. The node's record remains available by ID for 30 days, so that
        the server can notify the agent of the revocation.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
        - name: force
          in: query
          description: Remove the node even if it has apps. They keep running there,
            unmanaged.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: a machine or Kubernetes cluster that runs an agent'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Node'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.node_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/diagnosis:
    get:
      operationId: GetDiagnosis
      tags:
        - nodes
      summary: Returns the latest diagnosis reported by a node
      description: GetDiagnosis returns the latest diagnosis reported by a node. It
        fails with not_found if there is none.
      security:
        - operatorToken:
            - read
      parameters:
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the result of a node''s diagnostic checks'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Diagnosis'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/approve:
    post:
      operationId: ApproveNode
      tags:
        - nodes
      summary: Activates a node that is awaiting approval
      description: ApproveNode activates a node that is awaiting approval. The approval
        code is displayed only on the joining machine, so it proves that no one else
        used the join token. An incorrect code fails with approval_code_wrong, and
        after five incorrect codes the node can no longer be approved (approval_locked).
        A malformed code does not count as an attempt. See PROTOCOL.md, "Approval".
      security:
        - operatorToken:
            - operate
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ApproveNodeRequest'
      responses:
        "200":
          description: 'OK: a machine or Kubernetes cluster that runs an agent'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Node'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.approval_code_wrong.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.approval_locked.conflict.idempotency_key_in_use.machine_already_enrolled.not_awaiting_approval'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/allow-signed:
    post:
      operationId: AllowSigned
      tags:
        - nodes
      summary: Enables or disables signed mode for a node
      description: AllowSigned enables or disables signed mode for a node. In signed
        mode the node signs its requests, because a client certificate cannot pass
        through a TLS-intercepting proxy. Signed requests are rejected unless allowed
        for the node or for the whole server. See PROTOCOL.md, "Signed mode".
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AllowSignedRequest'
      responses:
        "200":
          description: 'OK: a machine or Kubernetes cluster that runs an agent'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Node'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/revoke:
    post:
      operationId: RevokeNode
      tags:
        - nodes
      summary: Immediately and permanently revokes a node's identity
      description: RevokeNode immediately and permanently revokes a node's identity.
        Unfinished commands are canceled if the agent has not acknowledged (acked)
        them, and are otherwise marked as lost, because their outcome is unknown.
        See PROTOCOL.md, "Revocation".
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RevokeNodeRequest'
      responses:
        "200":
          description: 'OK: a machine or Kubernetes cluster that runs an agent'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Node'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/settings:
    put:
      operationId: PutNodeSettings
      tags:
        - nodes
      summary: Replaces a node's settings and notifies the node immediately
      description: PutNodeSettings replaces a node's settings and notifies the node
        immediately. The ConfigApplied condition shows when they have been applied.
        It fails with tier_too_low if the tier exceeds the one set at join time, and
        with wrong_node_kind if a machine is given settings for clusters. Only UpdateCluster
        can change a cluster's inventory scope, so a request that specifies a different
        scope is invalid.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutNodeSettingsRequest'
      responses:
        "200":
          description: 'OK: a machine or Kubernetes cluster that runs an agent'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Node'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.node_inactive.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/clusters:
    get:
      operationId: ListClusters
      tags:
        - clusters
      summary: Lists Kubernetes clusters, sorted by name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: joined
          in: query
          description: Only clusters that are active or awaiting approval.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/ClusterPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/clusters/{cluster}:
    get:
      operationId: GetCluster
      tags:
        - clusters
      summary: Returns a Kubernetes cluster
      security:
        - operatorToken:
            - read
      parameters:
        - name: cluster
          in: path
          description: Cluster ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a connected Kubernetes cluster'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Cluster'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    patch:
      operationId: UpdateCluster
      tags:
        - clusters
      summary: Changes the scope of a cluster's inventory, which is what the agent
        collects
      description: UpdateCluster changes the scope of a cluster's inventory, which
        is what the agent collects. If the scope becomes narrower, the server deletes
        its records of the resources outside the scope before responding. The request
        fails with tier_too_low if the tier exceeds the one that the Helm release
        allows.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: cluster
          in: path
          description: Cluster ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/UpdateClusterRequest'
      responses:
        "200":
          description: 'OK: a connected Kubernetes cluster'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Cluster'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/clusters/{cluster}/resources:
    get:
      operationId: ListClusterResources
      tags:
        - clusters
      summary: Lists the resources in a cluster's inventory, sorted by kind, namespace
        and name
      description: ListClusterResources lists the resources in a cluster's inventory,
        sorted by kind, namespace and name. Each page comes from one complete snapshot
        and its deltas. Cluster.Inventory shows whether they are current.
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: cluster
          in: path
          description: Cluster ID or name.
          required: true
          schema:
            type: string
        - name: kind
          in: query
          description: 'Only resources of this kind, named as in kubectl: Pod, pods
            or po. The name of a collector, such as workloads, selects all of its
            kinds.'
          schema:
            type: string
        - name: namespace
          in: query
          description: Only resources in this namespace.
          schema:
            type: string
        - name: q
          in: query
          description: Only resources whose name contains this text, ignoring case.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/KubeResourcePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/metrics:
    get:
      operationId: GetNodeMetrics
      tags:
        - nodes
      summary: Returns the history of a node's resource usage
      description: 'GetNodeMetrics returns the history of a node''s resource usage.
        The response always has three series: cpu_pct, mem_used and disk_used.'
      security:
        - operatorToken:
            - read
      parameters:
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
        - $ref: '#/components/parameters/MetricsRange.Since'
        - $ref: '#/components/parameters/MetricsRange.Until'
        - $ref: '#/components/parameters/MetricsRange.StepS'
      responses:
        "200":
          description: 'OK: a set of time series with the same start, step and length'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/MetricsHistory'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/metrics:
    get:
      operationId: GetAppMetrics
      tags:
        - apps
      summary: 'Returns the history of an app''s resource usage: the series cpu_cores
        and mem_bytes for each of up to 20 instances that have data in the range'
      description: 'GetAppMetrics returns the history of an app''s resource usage:
        the series cpu_cores and mem_bytes for each of up to 20 instances that have
        data in the range. A series continues when a deploy replaces its instance.'
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
        - name: node
          in: query
          description: 'Node ID or name. Default: the nodes that have the app.'
          schema:
            type: string
        - name: service
          in: query
          description: 'Service name. Default: all services.'
          schema:
            type: string
        - $ref: '#/components/parameters/MetricsRange.Since'
        - $ref: '#/components/parameters/MetricsRange.Until'
        - $ref: '#/components/parameters/MetricsRange.StepS'
      responses:
        "200":
          description: 'OK: a set of time series with the same start, step and length'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/MetricsHistory'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/traffic:
    get:
      operationId: GetAppTraffic
      tags:
        - apps
      summary: Returns the history of an app's HTTP traffic
      description: 'GetAppTraffic returns the history of an app''s HTTP traffic. The
        response always has five series, which cover all of the app''s hosts and nodes:
        requests_per_s, client_errors_per_s (4xx), server_errors_per_s (5xx), slow_requests_per_s
        (over one second) and latency_ms (the mean). Steps are whole minutes.'
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
        - $ref: '#/components/parameters/MetricsRange.Since'
        - $ref: '#/components/parameters/MetricsRange.Until'
        - $ref: '#/components/parameters/MetricsRange.StepS'
      responses:
        "200":
          description: 'OK: a set of time series with the same start, step and length'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/MetricsHistory'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/settings:
    get:
      operationId: GetSettings
      tags:
        - settings
      summary: Returns the fleet-wide agent settings
      security:
        - operatorToken:
            - read
      responses:
        "200":
          description: 'OK: the agent options that operators control'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Settings'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    put:
      operationId: PutSettings
      tags:
        - settings
      summary: Replaces the fleet-wide agent settings
      description: PutSettings replaces the fleet-wide agent settings. Nodes pick
        up the change with their next heartbeat.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutSettingsRequest'
      responses:
        "200":
          description: 'OK: the agent options that operators control'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Settings'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}:
    put:
      operationId: PutApp
      tags:
        - apps
      summary: Creates or replaces an app without deploying it
      description: PutApp creates or replaces an app without deploying it. It returns
        201 if the app was created. It fails with not_found if the node or file does
        not exist, and with secret_missing if a secret set does not exist.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: 'App name: lowercase letters, digits and "-", with no "-" at
            either end.'
          required: true
          schema:
            type: string
            minLength: 1
            maxLength: 40
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutAppRequest'
      responses:
        "200":
          description: 'OK: the stored app'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/PutAppResponse'
        "201":
          description: 'Created: the stored app'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/PutAppResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope.secret_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.secret_missing.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.secrets_too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: GetApp
      tags:
        - apps
      summary: Returns an app
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a set of services and the nodes that run them'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/App'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteApp
      tags:
        - apps
      summary: Removes an app and its instances
      description: DeleteApp removes an app and its instances. It queues a remove
        command for each active node that may have an instance, and deletes the app
        once the last instance is gone. Volumes are retained by default. It returns
        200 if all commands have finished and 202 otherwise.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
        - name: volumes
          in: query
          description: Also delete the app's volumes and their data.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: the progress of an app operation, which queues one command
            per node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "202":
          description: 'Accepted: the progress of an app operation, which queues one
            command per node. The operation is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.tier_too_low'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps:
    get:
      operationId: ListApps
      tags:
        - apps
      summary: Lists apps, sorted by name
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/restart:
    post:
      operationId: RestartApp
      tags:
        - apps
      summary: Restarts an app's instances, including stopped ones
      description: RestartApp restarts an app's instances, including stopped ones.
        It returns 200 if all restart commands have finished and 202 otherwise.
      security:
        - operatorToken:
            - operate
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChangeAppRequest'
      responses:
        "200":
          description: 'OK: the progress of an app operation, which queues one command
            per node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "202":
          description: 'Accepted: the progress of an app operation, which queues one
            command per node. The operation is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/stop:
    post:
      operationId: StopApp
      tags:
        - apps
      summary: Stops an app's instances without removing them
      description: StopApp stops an app's instances without removing them. StartApp
        starts them again. It returns 200 if all stop commands have finished and 202
        otherwise.
      security:
        - operatorToken:
            - operate
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChangeAppRequest'
      responses:
        "200":
          description: 'OK: the progress of an app operation, which queues one command
            per node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "202":
          description: 'Accepted: the progress of an app operation, which queues one
            command per node. The operation is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/deployments:
    post:
      operationId: DeployApp
      tags:
        - apps
      summary: Deploys an app's current spec as a new revision
      description: 'DeployApp deploys an app''s current spec as a new revision. It
        atomically creates the revision and its rollout, and returns 201. With "Prefer:
        wait=N", it returns 200 once the rollout has ended or paused, or 202 after
        N seconds. If there is anything to fetch, build or mirror, it starts a Build
        instead, which creates the revision when it succeeds.'
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App name, or the ID of an existing app.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DeployAppRequest'
      responses:
        "200":
          description: 'OK: the new revision and its rollout'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "201":
          description: 'Created: the new revision and its rollout'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "202":
          description: 'Accepted: the new revision and its rollout. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope.secret_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.file_missing.idempotency_key_in_use.no_node_matches.node_inactive.route_conflict.secret_missing.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key.secrets_too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.no_eligible_node.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/rollback:
    post:
      operationId: RollbackApp
      tags:
        - apps
      summary: Redeploys an earlier revision with its exact images, files and secret
        versions
      description: RollbackApp redeploys an earlier revision with its exact images,
        files and secret versions. Volume data is not restored. The revision's spec
        replaces the app's and is deployed as a new revision with the current placement,
        so a second rollback undoes the first. HTTP statuses are the same as for DeployApp.
        It fails with no_earlier_revision if the revision never ran.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RollbackAppRequest'
      responses:
        "200":
          description: 'OK: the new revision and its rollout'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "201":
          description: 'Created: the new revision and its rollout'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "202":
          description: 'Accepted: the new revision and its rollout. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope.secret_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.file_missing.idempotency_key_in_use.no_earlier_revision.no_node_matches.node_inactive.route_conflict.secret_missing.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key.secrets_too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.no_eligible_node.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/logs:
    get:
      operationId: GetAppLogs
      tags:
        - apps
      summary: Streams an app's logs from the nodes that run it
      description: |-
        GetAppLogs streams an app's logs from the nodes that run it. The server does not store logs, so those of removed instances are unavailable.

        The default format is plain text without terminal escapes. With application/x-ndjson or text/event-stream, each record is an AppLogLine and a keepalive is sent at least every 15 seconds. SSE events are named "line" or "note". The id of a line event is its position (INSTANCE@TIME), from which a client can resume.

        A note reports nodes that are offline or do not respond within 20 seconds, and lines dropped for a slow client. A client that stops reading for 10 seconds is disconnected and can resume with the after parameter.
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
        - name: node
          in: query
          description: 'ID or name of an active node. Default: all of the app''s nodes.'
          schema:
            type: string
        - name: service
          in: query
          description: 'Comma-separated service names. Default: all services.'
          schema:
            type: string
        - name: tail
          in: query
          description: 'Number of recent lines per instance, or "all". Default: 100,
            or all if since or after is set.'
          schema:
            type: string
        - name: since
          in: query
          description: Return only lines at or after this RFC 3339 time (server clock).
          schema:
            type: string
            format: date-time
        - name: after
          in: query
          description: Resume after these comma-separated INSTANCE@TIME positions.
            The since and tail parameters apply only to instances not listed.
          schema:
            type: string
        - name: follow
          in: query
          description: Continue streaming new lines, including from new instances.
          schema:
            type: boolean
        - name: Last-Event-ID
          in: header
          description: Resume position of an event stream. Ignored if after is set.
          schema:
            type: string
      responses:
        "200":
          description: OK
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            text/plain:
              schema:
                type: string
            application/x-ndjson:
              schema:
                type: string
            text/event-stream:
              schema:
                type: string
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.node_inactive.wrong_node_kind'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/start:
    post:
      operationId: StartApp
      tags:
        - apps
      summary: Starts an app's instances that are not running
      description: StartApp starts an app's instances that are not running. HTTP statuses
        are the same as for StopApp.
      security:
        - operatorToken:
            - operate
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChangeAppRequest'
      responses:
        "200":
          description: 'OK: the progress of an app operation, which queues one command
            per node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "202":
          description: 'Accepted: the progress of an app operation, which queues one
            command per node. The operation is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/plan:
    post:
      operationId: PlanApp
      tags:
        - apps
      summary: Previews a deploy or rollback without changing anything
      description: PlanApp previews a deploy or rollback without changing anything.
        It fails with the errors that the operation itself would return.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App name, or the ID of an existing app.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PlanAppRequest'
      responses:
        "200":
          description: 'OK: describes the effect of a deploy, relative to what the
            nodes run now'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Plan'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope.secret_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.file_missing.no_earlier_revision.no_node_matches.node_inactive.route_conflict.secret_missing.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.no_encryption_key.secrets_too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.no_eligible_node.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/diff:
    get:
      operationId: DiffApp
      tags:
        - apps
      summary: Compares two revisions
      description: DiffApp compares two revisions. Confidential values are included
        only for tokens that may export the app.
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
        - name: from
          in: query
          description: 'Older revision. Default: the one before the newer revision.'
          schema:
            type: integer
            format: int64
        - name: to
          in: query
          description: 'Newer revision. Default: the latest.'
          schema:
            type: integer
            format: int64
      responses:
        "200":
          description: 'OK: the difference between two revisions'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppDiff'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/export:
    get:
      operationId: ExportApp
      tags:
        - apps
      summary: Returns an app, including confidential values, in forms that DeployApp
        accepts
      description: ExportApp returns an app, including confidential values, in forms
        that DeployApp accepts. The content of each Compose secret is replaced by
        the placeholder keep_existing.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
        - name: revision
          in: query
          description: 'Default: the app''s current spec.'
          schema:
            type: integer
            format: int64
        - name: format
          in: query
          description: 'Either spec or compose. Default: spec.'
          schema:
            type: string
      responses:
        "200":
          description: 'OK: holds either a spec or a Compose document'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppExport'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/env:
    post:
      operationId: UpdateAppEnv
      tags:
        - apps
      summary: Changes environment variables of one service and deploys the result
        as a new revision
      description: UpdateAppEnv changes environment variables of one service and deploys
        the result as a new revision. Images and secret versions stay pinned, and
        stopped services stay stopped. HTTP statuses are the same as for DeployApp.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/UpdateAppEnvRequest'
      responses:
        "200":
          description: 'OK: the new revision and its rollout'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "201":
          description: 'Created: the new revision and its rollout'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "202":
          description: 'Accepted: the new revision and its rollout. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeployAppResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope.secret_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.file_missing.idempotency_key_in_use.no_node_matches.node_inactive.route_conflict.secret_missing.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key.secrets_too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.no_eligible_node.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/revisions:
    get:
      operationId: ListRevisions
      tags:
        - apps
      summary: Lists an app's retained revisions, newest first
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RevisionPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/rollouts:
    get:
      operationId: ListRollouts
      tags:
        - rollouts
      summary: Lists rollouts, newest first
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: query
          description: Filter by app ID or name.
          schema:
            type: string
        - name: state
          in: query
          schema:
            $ref: '#/components/schemas/RolloutState'
        - name: kind
          in: query
          schema:
            $ref: '#/components/schemas/RolloutKind'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RolloutPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/rollouts/{rollout}:
    get:
      operationId: GetRollout
      tags:
        - rollouts
      summary: Returns a rollout
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: rollout
          in: path
          description: Rollout ID, or an app name for that app's latest rollout.
          required: true
          schema:
            type: string
        - name: Prefer
          in: header
          description: Seconds to wait while the rollout is running, in the form wait=30.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the progress of an app revision or an agent upgrade across
            its nodes'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Rollout'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/rollouts/{rollout}/nodes:
    get:
      operationId: ListRolloutNodes
      tags:
        - rollouts
      summary: Lists the nodes of a rollout
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: rollout
          in: path
          description: Rollout ID, or an app name for that app's latest rollout.
          required: true
          schema:
            type: string
        - name: state
          in: query
          schema:
            $ref: '#/components/schemas/RolloutNodeState'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RolloutNodePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/rollouts/{rollout}/pause:
    post:
      operationId: PauseRollout
      tags:
        - rollouts
      summary: Stops starting batches
      description: PauseRollout stops starting batches. Updates that have begun continue.
      security:
        - operatorToken:
            - operate
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: rollout
          in: path
          description: Rollout ID, or an app name for that app's latest rollout.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChangeRolloutRequest'
      responses:
        "200":
          description: 'OK: the progress of an app revision or an agent upgrade across
            its nodes'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Rollout'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.rollout_finished'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/rollouts/{rollout}/resume:
    post:
      operationId: ResumeRollout
      tags:
        - rollouts
      summary: Continues a paused rollout, retrying its failed nodes first
      description: ResumeRollout continues a paused rollout, retrying its failed nodes
        first. It requires the admin scope for an agent upgrade or for an app that
        has host access, such as a privileged container. A rollout that was paused
        because the server was restored from a backup cannot be resumed until an operator
        calls ResumeFleet.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - $ref: '#/components/parameters/ChangeRolloutRequest.Rollout'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ResumeRolloutRequest'
      responses:
        "200":
          description: 'OK: the progress of an app revision or an agent upgrade across
            its nodes'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Rollout'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.rollout_finished'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/rollouts/{rollout}/cancel:
    post:
      operationId: CancelRollout
      tags:
        - rollouts
      summary: Ends a rollout
      description: CancelRollout ends a rollout. For an app, it cancels the commands
        that agents have not yet acknowledged. For an agent upgrade, it cancels the
        upgrade requests that agents have not yet fetched. Nodes that were already
        updated keep the revision until the next deploy or rollback.
      security:
        - operatorToken:
            - operate
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: rollout
          in: path
          description: Rollout ID, or an app name for that app's latest rollout.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChangeRolloutRequest'
      responses:
        "200":
          description: 'OK: the progress of an app revision or an agent upgrade across
            its nodes'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Rollout'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.rollout_finished'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/placement:
    get:
      operationId: ListPlacement
      tags:
        - apps
      summary: Explains for each active node whether it should run an app
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodePlacementPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/apps:
    get:
      operationId: ListNodeApps
      tags:
        - nodes
      summary: Lists the apps that a node has or is about to get
      description: ListNodeApps lists the apps that a node has or is about to get.
        A drain is complete when the list is empty.
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodeAppPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/fleet:
    get:
      operationId: GetFleet
      tags:
        - fleet
      summary: Reports whether automatic changes are paused
      security:
        - operatorToken:
            - read
      responses:
        "200":
          description: 'OK: reports whether the server may change nodes automatically'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Fleet'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/fleet/differences:
    get:
      operationId: ListDifferences
      tags:
        - fleet
      summary: Lists the actions that the server plans for the nodes that differ from
        their desired state, as shown by "beckon fleet diff"
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DifferencePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/fleet/resume:
    post:
      operationId: ResumeFleet
      tags:
        - fleet
      summary: Allows automatic changes again after a restore
      description: ResumeFleet allows automatic changes again after a restore. It
        is idempotent.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ResumeFleetRequest'
      responses:
        "200":
          description: 'OK: reports whether the server may change nodes automatically'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Fleet'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/volumes:
    get:
      operationId: ListVolumes
      tags:
        - volumes
      summary: Lists volumes, including those of removed apps
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: query
          description: Filter by app name.
          schema:
            type: string
        - name: node
          in: query
          description: Filter by node ID or name.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/VolumePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/volumes/{id}:
    delete:
      operationId: DeleteVolume
      tags:
        - volumes
      summary: Queues a command that deletes a volume and its data
      description: DeleteVolume queues a command that deletes a volume and its data.
        It returns 200 if the command has finished and 202 otherwise.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the progress of an app operation, which queues one command
            per node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "202":
          description: 'Accepted: the progress of an app operation, which queues one
            command per node. The operation is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.node_inactive.tier_too_low.volume_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/volumes/{id}/backups:
    post:
      operationId: BackupVolume
      tags:
        - volumes
      summary: Backs up a volume on its node
      description: BackupVolume backs up a volume on its node. The backup is then
        copied to the server's backup storage in the background.
      security:
        - operatorToken:
            - operate
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BackupVolumeRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/volumes/restore:
    post:
      operationId: RestoreVolume
      tags:
        - volumes
      summary: Atomically replaces the contents of a volume with a backup, after taking
        a safety backup of the current contents
      description: RestoreVolume atomically replaces the contents of a volume with
        a backup, after taking a safety backup of the current contents. It creates
        the volume if necessary.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RestoreVolumeRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases:
    post:
      operationId: CreateDatabase
      tags:
        - databases
      summary: Places a new database on a node and starts it
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CreateDatabaseRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.name_taken.node_inactive.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.no_eligible_node.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListDatabases
      tags:
        - databases
      summary: Lists databases by name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: node
          in: query
          description: Filter by node ID or name.
          schema:
            type: string
        - name: all
          in: query
          description: Include removed databases whose backups have not been purged.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DatabasePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}:
    get:
      operationId: GetDatabase
      tags:
        - databases
      summary: Returns a database
      security:
        - operatorToken:
            - read
      parameters:
        - name: database
          in: path
          description: Database ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a managed PostgreSQL database'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Database'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    patch:
      operationId: UpdateDatabase
      tags:
        - databases
      summary: Changes a database's limits or allowed apps
      description: UpdateDatabase changes a database's limits or allowed apps. Changing
        the memory limit restarts a running database.
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - $ref: '#/components/parameters/DatabaseActionRequest.Database'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/UpdateDatabaseRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteDatabase
      tags:
        - databases
      summary: Takes a final backup and deletes a database
      description: DeleteDatabase takes a final backup and deletes a database. Its
        backups are deleted 7 days later. The request fails while an app links to
        the database, unless the database's state is `lost` (its node is no longer
        in the fleet).
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - $ref: '#/components/parameters/DatabaseActionRequest.Database'
        - name: skip_backup
          in: query
          description: Do not take a final backup.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/start:
    post:
      operationId: StartDatabase
      tags:
        - databases
      summary: Starts a stopped database, or retries creating a failed one
      security:
        - operatorToken:
            - operate
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: database
          in: path
          description: Database ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DatabaseActionRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/stop:
    post:
      operationId: StopDatabase
      tags:
        - databases
      summary: Stops a database and retains its data
      security:
        - operatorToken:
            - operate
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: database
          in: path
          description: Database ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DatabaseActionRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/rotate-password:
    post:
      operationId: RotateDatabasePassword
      tags:
        - databases
      summary: Changes the password and redeploys the linked apps
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - $ref: '#/components/parameters/DatabaseActionRequest.Database'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RotatePasswordRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/logs:
    get:
      operationId: GetDatabaseLogs
      tags:
        - databases
      summary: Returns the stored lines of a database's log, oldest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/DatabaseRequest.Database'
        - name: tail
          in: query
          description: 'Number of most recent lines, at most 5000. Default: 200.'
          schema:
            type: integer
        - name: after
          in: query
          description: Cursor from an earlier response. Returns the lines that follow
            it, oldest first.
          schema:
            type: integer
            format: int64
      responses:
        "200":
          description: 'OK: the response of GetDatabaseLogs'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DatabaseLogs'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/backups:
    post:
      operationId: BackupDatabase
      tags:
        - databases
      summary: Backs up a running database on its node
      description: BackupDatabase backs up a running database on its node. The backup
        is then copied to the server's backup storage in the background.
      security:
        - operatorToken:
            - operate
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: database
          in: path
          description: Database ID or name.
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DatabaseActionRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/restore:
    post:
      operationId: RestoreDatabase
      tags:
        - databases
      summary: Atomically replaces the contents of a running database with a backup,
        which may be of another database
      description: RestoreDatabase atomically replaces the contents of a running database
        with a backup, which may be of another database. It first takes a safety backup
        of the current contents.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - $ref: '#/components/parameters/DatabaseActionRequest.Database'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RestoreDatabaseRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/import:
    post:
      operationId: ImportDatabase
      tags:
        - databases
      summary: Atomically loads a dump in plain, custom or tar format, which may be
        compressed with gzip, into a running database
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - $ref: '#/components/parameters/DatabaseActionRequest.Database'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ImportDatabaseRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/databases/{database}/export:
    post:
      operationId: ExportDatabase
      tags:
        - databases
      summary: Makes a backup available for download for 24 hours
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - $ref: '#/components/parameters/DatabaseActionRequest.Database'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ExportDatabaseRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/backups:
    get:
      operationId: ListBackups
      tags:
        - backups
      summary: Lists backups, newest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - $ref: '#/components/parameters/SubjectFilter.Type'
        - $ref: '#/components/parameters/SubjectFilter.Database'
        - $ref: '#/components/parameters/SubjectFilter.App'
        - $ref: '#/components/parameters/SubjectFilter.Volume'
        - $ref: '#/components/parameters/SubjectFilter.Node'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BackupPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/backups/{id}:
    get:
      operationId: GetBackup
      tags:
        - backups
      summary: Returns a backup
      security:
        - operatorToken:
            - read
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a backup of a database, a volume or the server'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Backup'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteBackup
      tags:
        - backups
      summary: Deletes a backup that no operation is using
      description: DeleteBackup deletes a backup that no operation is using. Its files
        are deleted in the background.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a backup of a database, a volume or the server'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Backup'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.invalid_state'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/backups/{id}/verify:
    post:
      operationId: VerifyBackup
      tags:
        - backups
      summary: Restores a database backup into a scratch database, or checks the integrity
        of a volume backup
      description: VerifyBackup restores a database backup into a scratch database,
        or checks the integrity of a volume backup. It reads the off-node copy if
        there is one.
      security:
        - operatorToken:
            - operate
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BackupActionRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/backup-schedules/{name}:
    put:
      operationId: PutBackupSchedule
      tags:
        - backup-schedules
      summary: Creates or replaces a schedule
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutBackupScheduleRequest'
      responses:
        "200":
          description: 'OK: periodically backs up one database, one volume or the
            server'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BackupSchedule'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.invalid_state.name_taken'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteBackupSchedule
      tags:
        - backup-schedules
      summary: Deletes a schedule and retains its backups
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: periodically backs up one database, one volume or the
            server'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BackupSchedule'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/backup-schedules:
    get:
      operationId: ListBackupSchedules
      tags:
        - backup-schedules
      summary: Lists schedules by name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - $ref: '#/components/parameters/SubjectFilter.Type'
        - $ref: '#/components/parameters/SubjectFilter.Database'
        - $ref: '#/components/parameters/SubjectFilter.App'
        - $ref: '#/components/parameters/SubjectFilter.Volume'
        - $ref: '#/components/parameters/SubjectFilter.Node'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BackupSchedulePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/backup-schedules/{name}/run:
    post:
      operationId: RunBackupSchedule
      tags:
        - backup-schedules
      summary: Takes a backup now, which counts toward the schedule's retention
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BackupScheduleRequest'
      responses:
        "200":
          description: 'OK: the current state of a new operation'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "202":
          description: 'Accepted: the current state of a new operation. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/operations:
    get:
      operationId: ListOperations
      tags:
        - operations
      summary: Lists operations, newest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - $ref: '#/components/parameters/SubjectFilter.Type'
        - $ref: '#/components/parameters/SubjectFilter.Database'
        - $ref: '#/components/parameters/SubjectFilter.App'
        - $ref: '#/components/parameters/SubjectFilter.Volume'
        - $ref: '#/components/parameters/SubjectFilter.Node'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperationPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/operations/{id}:
    get:
      operationId: GetOperation
      tags:
        - operations
      summary: Returns an operation
      security:
        - operatorToken:
            - read
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
        - name: Prefer
          in: header
          description: Seconds to wait for the operation to end, in the form wait=30
            (RFC 7240).
          schema:
            type: string
      responses:
        "200":
          description: 'OK: tracks a request that acts on a database, a volume or
            a backup'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Operation'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/ingress:
    get:
      operationId: GetNodeIngress
      tags:
        - nodes
      summary: Returns a node's ingress settings and status
      security:
        - operatorToken:
            - read
      parameters:
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: describes the reverse proxy on a node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodeIngress'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    put:
      operationId: PutNodeIngress
      tags:
        - nodes
      summary: Replaces a node's ingress settings
      description: PutNodeIngress replaces a node's ingress settings. Enabling ingress
        requires the node's highest privilege level (tier 3). The IngressReady condition
        shows the outcome. Disabling it on a mesh gateway fails with Conflict.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutNodeIngressRequest'
      responses:
        "200":
          description: 'OK: describes the reverse proxy on a node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodeIngress'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.node_inactive.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/routes:
    get:
      operationId: ListRoutes
      tags:
        - routes
      summary: Lists the routes of deployed apps, sorted by host and path
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: query
          description: Only the routes of the app with this ID or name.
          schema:
            type: string
        - name: node
          in: query
          description: Only the routes on the node with this ID or name. Their status
            is then the status on that node or, if the node has ingress disabled,
            on the gateways that serve it.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RouteSummaryPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/certificates/{name}:
    put:
      operationId: PutCertificate
      tags:
        - certificates
      summary: Uploads or replaces a TLS certificate
      description: PutCertificate uploads or replaces a TLS certificate. It is sent,
        encrypted, only to nodes whose routes use it. It must be currently valid,
        match the key and cover the hosts of those routes.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutCertificateRequest'
      responses:
        "200":
          description: 'OK: an uploaded TLS certificate, without its private key'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Certificate'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteCertificate
      tags:
        - certificates
      summary: Deletes an uploaded certificate that no route uses
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: an uploaded TLS certificate, without its private key'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Certificate'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.certificate_in_use.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/certificates:
    get:
      operationId: ListCertificates
      tags:
        - certificates
      summary: Lists uploaded certificates, sorted by name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CertificatePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/mesh:
    get:
      operationId: GetMesh
      tags:
        - mesh
      summary: Returns the address range of the mesh and a summary of its state
      security:
        - operatorToken:
            - read
      responses:
        "200":
          description: 'OK: summarizes the WireGuard mesh'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Mesh'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    put:
      operationId: PutMesh
      tags:
        - mesh
      summary: Sets the address range
      description: PutMesh sets the address range. If it changes, every mesh node
        gets a new address, which interrupts mesh traffic. It fails with Conflict
        if the range is too small for the nodes.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutMeshRequest'
      responses:
        "200":
          description: 'OK: summarizes the WireGuard mesh'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Mesh'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/mesh/nodes:
    get:
      operationId: ListMeshNodes
      tags:
        - mesh
      summary: Lists, sorted by name, the nodes that have the mesh enabled or have
        not yet confirmed that they disabled it
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: pending
          in: query
          description: Only the nodes that have not confirmed their latest settings
            and peers.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodeMeshPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/mesh:
    get:
      operationId: GetNodeMesh
      tags:
        - nodes
      summary: Returns a node's mesh settings and status
      security:
        - operatorToken:
            - read
      parameters:
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: describes the mesh on a node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodeMesh'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    put:
      operationId: PutNodeMesh
      tags:
        - nodes
      summary: Replaces a node's mesh settings
      description: PutNodeMesh replaces a node's mesh settings. Enabling the mesh
        requires the node's highest privilege level (tier 3). It fails with Conflict
        if the mesh is full, or if a gateway does not have ingress enabled. The MeshReady
        condition shows the outcome.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutNodeMeshRequest'
      responses:
        "200":
          description: 'OK: describes the mesh on a node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/NodeMesh'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.node_inactive.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/mesh/tunnels:
    get:
      operationId: ListMeshTunnels
      tags:
        - mesh
      summary: Lists the pairs of nodes that should have a tunnel, sorted by gateway
        and node name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: node
          in: query
          description: Only the tunnels that have the node with this ID or name at
            either end.
          schema:
            type: string
        - name: state
          in: query
          description: Only the tunnels in this state.
          schema:
            $ref: '#/components/schemas/PeerState'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/MeshTunnelPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/registry-logins/{host}:
    put:
      operationId: PutRegistryLogin
      tags:
        - registry-logins
      summary: Stores the credential for a registry
      description: PutRegistryLogin stores the credential for a registry. Nodes receive
        it, encrypted, with each deploy that uses the registry. It fails with invalid
        if the registry rejects the credential.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: host
          in: path
          description: Host and optional port.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutRegistryLoginRequest'
      responses:
        "200":
          description: 'OK: a stored registry credential, without its password'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RegistryLogin'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteRegistryLogin
      tags:
        - registry-logins
      summary: Deletes the credential for a registry
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: host
          in: path
          description: Host and optional port.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a stored registry credential, without its password'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RegistryLogin'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/registry-logins:
    get:
      operationId: ListRegistryLogins
      tags:
        - registry-logins
      summary: Lists registry logins, sorted by host
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RegistryLoginPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/images:
    get:
      operationId: ListImages
      tags:
        - images
      summary: Lists the images in the built-in registry, sorted by repository and
        then newest first
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: repository
          in: query
          description: 'Default: all repositories.'
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/ImagePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteImage
      tags:
        - images
      summary: Removes a tag, or all tags of a digest
      description: DeleteImage removes a tag, or all tags of a digest. Garbage collection
        deletes the content once no tag, revision or build needs it. The response
        has the tags that remain.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: reference
          in: query
          description: REPOSITORY[:TAG] or REPOSITORY@DIGEST, optionally after "beckon.internal/".
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a manifest or a multi-platform index in the built-in registry'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Image'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/images/prune:
    post:
      operationId: PruneImages
      tags:
        - images
      summary: Runs garbage collection now
      description: PruneImages runs garbage collection now. It also runs periodically.
        It fails with invalid_state while the fleet is paused after a server restore.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PruneImagesRequest'
      responses:
        "200":
          description: 'OK: describes what garbage collection deleted'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/PruneImagesResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.invalid_state'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/builds:
    get:
      operationId: ListBuilds
      tags:
        - builds
      summary: Lists the retained builds, newest first
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: query
          description: 'App name. Default: all apps.'
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BuildPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/builds/{id}:
    get:
      operationId: GetBuild
      tags:
        - builds
      summary: Returns a build
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
        - name: Prefer
          in: header
          description: Seconds to wait for the build to end, in the form wait=30 (RFC
            7240).
          schema:
            type: string
      responses:
        "200":
          description: 'OK: prepares the images of one deploy: it fetches the sources,
            builds or mirrors each image, and then creates the revision'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Build'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/builds/{id}/log:
    get:
      operationId: GetBuildLog
      tags:
        - builds
      summary: Returns up to 1000 lines of a build's log
      description: 'GetBuildLog returns up to 1000 lines of a build''s log. To follow
        the log, repeat the request with "Prefer: wait=30" and with `after` set to
        the previous response''s `next`, until `complete` is true. This endpoint requires
        the deploy scope because a log can contain build arguments.'
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
        - name: after
          in: query
          description: 'Return only lines with a higher number. Default: 0.'
          schema:
            type: integer
            format: int64
        - name: tail
          in: query
          description: 'Start this many lines before the current end. Default: at
            the beginning.'
          schema:
            type: integer
        - name: Prefer
          in: header
          description: Seconds to wait for a line if there is none, in the form wait=30
            (RFC 7240).
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a part of a build''s log'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BuildLog'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/builds/{id}/cancel:
    post:
      operationId: CancelBuild
      tags:
        - builds
      summary: Ends a build without deploying anything
      description: CancelBuild ends a build without deploying anything. Its builders
        stop within seconds. It fails with invalid_state if the build has succeeded
        or failed.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CancelBuildRequest'
      responses:
        "200":
          description: 'OK: prepares the images of one deploy: it fetches the sources,
            builds or mirrors each image, and then creates the revision'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Build'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.invalid_state'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/builders:
    get:
      operationId: ListBuilders
      tags:
        - builders
      summary: Lists the nodes that are enabled as builders, sorted by name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BuilderPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/nodes/{node}/builder:
    get:
      operationId: GetNodeBuilder
      tags:
        - nodes
      summary: Returns a node's builder settings
      security:
        - operatorToken:
            - read
      parameters:
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a node''s builder settings and current load'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Builder'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    put:
      operationId: PutNodeBuilder
      tags:
        - nodes
      summary: Replaces a node's builder settings
      description: PutNodeBuilder replaces a node's builder settings. Running builds
        are unaffected.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: node
          in: path
          description: Node ID or name.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutNodeBuilderRequest'
      responses:
        "200":
          description: 'OK: a node''s builder settings and current load'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Builder'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.node_inactive.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/git-credentials:
    put:
      operationId: PutGitCredential
      tags:
        - git-credentials
      summary: Stores the credential for the repositories at or below a URL
      description: PutGitCredential stores the credential for the repositories at
        or below a URL. The longest matching URL applies. Credentials never leave
        the server, except to authenticate with the git host.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutGitCredentialRequest'
      responses:
        "200":
          description: 'OK: a stored credential for git repositories, without its
            secret'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/GitCredential'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListGitCredentials
      tags:
        - git-credentials
      summary: Lists git credentials, sorted by URL
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/GitCredentialPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteGitCredential
      tags:
        - git-credentials
      summary: Deletes a git credential
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: url
          in: query
          description: URL under which the credential is stored.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a stored credential for git repositories, without its
            secret'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/GitCredential'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/apps/{app}/webhook:
    put:
      operationId: PutWebhook
      tags:
        - apps
      summary: Creates an app's webhook or replaces its settings
      description: PutWebhook creates an app's webhook or replaces its settings. The
        URL does not change. It fails with invalid_state if the app has no git source.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutWebhookRequest'
      responses:
        "200":
          description: 'OK: redeploys an app when one of its git repositories receives
            a push'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Webhook'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.invalid_state'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: GetWebhook
      tags:
        - apps
      summary: Returns an app's webhook
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: redeploys an app when one of its git repositories receives
            a push'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Webhook'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteWebhook
      tags:
        - apps
      summary: Deletes an app's webhook
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: app
          in: path
          description: App ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: redeploys an app when one of its git repositories receives
            a push'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Webhook'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/webhooks/{id}:
    post:
      operationId: DeliverWebhook
      tags:
        - webhooks
      summary: Receives an event from GitHub, GitLab or Gitea, authenticated by the
        webhook's secret
      description: 'DeliverWebhook receives an event from GitHub, GitLab or Gitea,
        authenticated by the webhook''s secret. It returns 202 if a push started a
        build, and 200 if the event was ignored. The event only determines whether
        to deploy: the server always fetches the repositories and refs that the app
        names.'
      security: []
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/octet-stream:
            schema: {}
      responses:
        "200":
          description: 'OK: the outcome of a request from a git host'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/WebhookDelivery'
        "202":
          description: 'Accepted: the outcome of a request from a git host. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/WebhookDelivery'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.signature_invalid'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
  /api/v1/alerts:
    get:
      operationId: ListAlerts
      tags:
        - alerts
      summary: Lists alerts, newest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: state
          in: query
          description: 'Filter by state. Default: all alerts.'
          schema:
            $ref: '#/components/schemas/AlertState'
        - name: app
          in: query
          description: Filter by app name.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AlertPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/alert-rules:
    get:
      operationId: ListAlertRules
      tags:
        - alert-rules
      summary: Lists alert rules, sorted by kind
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AlertRulePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/alert-rules/{kind}:
    patch:
      operationId: UpdateAlertRule
      tags:
        - alert-rules
      summary: Changes a rule
      description: UpdateAlertRule changes a rule. Disabling a rule resolves its alerts.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: kind
          in: path
          required: true
          schema:
            $ref: '#/components/schemas/AlertKind'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/UpdateAlertRuleRequest'
      responses:
        "200":
          description: 'OK: holds the settings of one kind of alert'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AlertRule'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/alert-channels/{name}:
    put:
      operationId: PutAlertChannel
      tags:
        - alert-channels
      summary: Creates a notification channel or replaces its URL
      description: PutAlertChannel creates a notification channel or replaces its
        URL. It checks the URL's format but does not contact the service; see TestAlertChannel.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutAlertChannelRequest'
      responses:
        "200":
          description: 'OK: a destination for notifications'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AlertChannel'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteAlertChannel
      tags:
        - alert-channels
      summary: Deletes a channel and its pending notifications
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a destination for notifications'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AlertChannel'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/alert-channels:
    get:
      operationId: ListAlertChannels
      tags:
        - alert-channels
      summary: Lists notification channels, sorted by name
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AlertChannelPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/alert-channels/{name}/test:
    post:
      operationId: TestAlertChannel
      tags:
        - alert-channels
      summary: Sends a test notification and waits up to 15 seconds for the outcome
      description: TestAlertChannel sends a test notification and waits up to 15 seconds
        for the outcome. A failed delivery is reported in the response, with status
        200, and is not retried.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: name
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AlertChannelRequest'
      responses:
        "200":
          description: 'OK: the outcome of TestAlertChannel'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AlertChannelTest'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/files:
    put:
      operationId: PutFile
      tags:
        - files
      summary: Uploads a tar or tar.gz archive
      description: PutFile uploads a tar or tar.gz archive. The body must be non-empty
        and at most 1 GiB; Content-Encoding and Content-Range are rejected. It returns
        201 for new content. If the content is already stored, it returns 200 with
        the existing file, which it repairs if it is corrupt. A corrupt encrypted
        file is instead replaced by a new file. An interrupted upload is discarded
        and must be restarted.
      security:
        - operatorToken:
            - deploy
      x-app-limited-tokens: true
      parameters:
        - name: Content-Digest
          in: header
          description: 'Expected digest of the body, as sha-256=:BASE64: (RFC 9530).
            A mismatch fails with invalid. Other algorithms are ignored.'
          schema:
            type: string
        - name: encrypt
          in: query
          description: Encrypt the file at rest and on its way to nodes. Required
            for file mounts.
          schema:
            type: boolean
      requestBody:
        required: true
        content:
          application/octet-stream:
            schema: {}
      responses:
        "200":
          description: 'OK: the stored file'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/PutFileResponse'
        "201":
          description: 'Created: the stored file'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/PutFileResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListFiles
      tags:
        - files
      summary: Lists uploaded files, newest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/FilePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/files/{id}:
    delete:
      operationId: DeleteFile
      tags:
        - files
      summary: Deletes an uploaded file
      description: DeleteFile deletes an uploaded file. It fails with file_in_use
        if an app, a live deployment or one of an app's last 10 revisions uses it.
        Unused files are deleted automatically after 24 hours.
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: an uploaded archive'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/File'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.file_in_use.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/releases:
    post:
      operationId: AddAgentBinary
      tags:
        - releases
      summary: Uploads an agent binary of at most 256 MiB and adds it to the release
        of its version
      description: AddAgentBinary uploads an agent binary of at most 256 MiB and adds
        it to the release of its version. The server reads the version and platform
        from the file. It returns 201 for a new binary and 200 for one that it already
        has. A different binary for the same version and platform fails with conflict.
      security:
        - operatorToken:
            - admin
      parameters:
        - name: Content-Digest
          in: header
          description: 'Expected digest of the body, as sha-256=:BASE64: (RFC 9530).'
          schema:
            type: string
        - name: version
          in: query
          description: Version to assign if the binary has no embedded version. If
            it has one, the two must match.
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/octet-stream:
            schema: {}
      responses:
        "200":
          description: 'OK: an uploaded binary and its release'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AddAgentBinaryResponse'
        "201":
          description: 'Created: an uploaded binary and its release'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AddAgentBinaryResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListAgentReleases
      tags:
        - releases
      summary: Lists agent releases, most recently added first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AgentReleasePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/releases/{version}:
    delete:
      operationId: DeleteAgentRelease
      tags:
        - releases
      summary: Deletes a release and its binaries
      description: DeleteAgentRelease deletes a release and its binaries. Nodes that
        run it are not affected. It fails with invalid_state if the release is bundled
        with the running server or a node has yet to upgrade to it.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: version
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a version of the agent that the server can install on
            nodes'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AgentRelease'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.invalid_state'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/upgrades:
    post:
      operationId: UpgradeAgents
      tags:
        - upgrades
      summary: Starts a rollout that moves the selected nodes to an agent release,
        which may be older than their current version
      description: UpgradeAgents starts a rollout that moves the selected nodes to
        an agent release, which may be older than their current version. The rollout
        endpoints show and control it. A node that is offline when the rollout completes
        upgrades when it returns. With dry_run, it returns 200 and changes nothing.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/UpgradeAgentsRequest'
      responses:
        "200":
          description: 'OK: the plan of an upgrade and the rollout that carries it
            out'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/UpgradeAgentsResponse'
        "201":
          description: 'Created: the plan of an upgrade and the rollout that carries
            it out'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/UpgradeAgentsResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.no_node_matches.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.no_eligible_node.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/transfers:
    post:
      operationId: CreateTransfer
      tags:
        - transfers
      summary: Starts the upload of a database dump to import
      description: CreateTransfer starts the upload of a database dump to import.
        The transfer is deleted after 24 hours.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CreateTransferRequest'
      responses:
        "201":
          description: 'Created: a temporary file that the server passes between an
            operator and a node, such as a database dump that is being imported or
            exported'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Transfer'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/transfers/{id}:
    get:
      operationId: GetTransfer
      tags:
        - transfers
      summary: Returns the progress of an upload or an export
      security:
        - operatorToken:
            - admin
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a temporary file that the server passes between an operator
            and a node, such as a database dump that is being imported or exported'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Transfer'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteTransfer
      tags:
        - transfers
      summary: Deletes an upload or an export before it expires
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a temporary file that the server passes between an operator
            and a node, such as a database dump that is being imported or exported'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Transfer'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/transfers/{id}/content:
    put:
      operationId: PutTransferContent
      tags:
        - transfers
      summary: Appends the body to an upload
      description: PutTransferContent appends the body to an upload. Send the whole
        file with complete=true, or send it in parts. The size of every part but the
        last must be a multiple of 917504 bytes. After a failure, get the transfer
        and continue from its size_bytes.
      security:
        - operatorToken:
            - admin
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
        - name: offset
          in: query
          description: Position of the part in the unencrypted file, in bytes. The
            request fails with conflict unless it equals the transfer's size_bytes.
          schema:
            type: integer
            format: int64
        - name: complete
          in: query
          description: Whether this is the last part, which may be empty.
          schema:
            type: boolean
      requestBody:
        required: true
        content:
          application/octet-stream:
            schema: {}
      responses:
        "200":
          description: 'OK: a temporary file that the server passes between an operator
            and a node, such as a database dump that is being imported or exported'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Transfer'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.invalid_state'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: GetTransferContent
      tags:
        - transfers
      summary: Downloads a complete export, decrypted
      description: GetTransferContent downloads a complete export, decrypted. The
        ETag is `"sha256:<hex>"`. Downloads are audited.
      security:
        - operatorToken:
            - admin
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
        - name: Range
          in: header
          description: Single byte range, such as bytes=100-.
          schema:
            type: string
        - name: If-Range
          in: header
          description: ETag of the partial download. On a mismatch, the whole file
            is returned.
          schema:
            type: string
        - name: If-None-Match
          in: header
          description: ETag of the cached copy. On a match, the response is 304.
          schema:
            type: string
      responses:
        "200":
          description: OK
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            ETag:
              $ref: '#/components/headers/ETag'
            Accept-Ranges:
              $ref: '#/components/headers/Accept-Ranges'
            Content-Length:
              $ref: '#/components/headers/Content-Length'
          content:
            application/octet-stream:
              schema:
                type: string
        "206":
          description: Partial Content
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            ETag:
              $ref: '#/components/headers/ETag'
            Accept-Ranges:
              $ref: '#/components/headers/Accept-Ranges'
            Content-Length:
              $ref: '#/components/headers/Content-Length'
            Content-Range:
              $ref: '#/components/headers/Content-Range'
          content:
            application/octet-stream:
              schema:
                type: string
        "304":
          description: 'Not Modified: the ETag still matches'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            ETag:
              $ref: '#/components/headers/ETag'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.invalid_state'
        "416":
          $ref: '#/components/responses/Problem416.range_unsatisfiable'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/secrets/{secret}:
    post:
      operationId: SetSecret
      tags:
        - secrets
      summary: Creates or partially updates a secret set
      description: SetSecret creates or partially updates a secret set. Assigned nodes
        are notified immediately; apps receive new values on their next deploy. It
        returns 201 if the set was created. It fails with secrets_too_large if the
        sets of any node or app would exceed 750 KiB.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: secret
          in: path
          description: 'Secret set name: lowercase letters, digits and "-".'
          required: true
          schema:
            type: string
            minLength: 1
            maxLength: 40
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/SetSecretRequest'
      responses:
        "200":
          description: 'OK: the metadata of the stored secret set'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SetSecretResponse'
        "201":
          description: 'Created: the metadata of the stored secret set'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SetSecretResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.node_inactive.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused.no_encryption_key.secrets_too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: GetSecret
      tags:
        - secrets
      summary: Returns a secret set's metadata, consumers and recent reads
      security:
        - operatorToken:
            - read
      parameters:
        - name: secret
          in: path
          description: Secret set ID or name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a secret set''s metadata and usage'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SecretDetails'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    delete:
      operationId: DeleteSecret
      tags:
        - secrets
      summary: Deletes a secret set and notifies its nodes immediately
      description: DeleteSecret deletes a secret set and notifies its nodes immediately.
        Unless forced, it fails with secret_in_use while apps use the set.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: secret
          in: path
          description: Secret set ID or name.
          required: true
          schema:
            type: string
        - name: force
          in: query
          description: Delete even if apps use the set. They keep running but cannot
            be deployed until updated.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: the metadata of a secret set'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Secret'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.secret_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/secrets:
    get:
      operationId: ListSecrets
      tags:
        - secrets
      summary: Lists secret sets without their values, sorted by name
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SecretPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/secret-key:
    post:
      operationId: RekeySecrets
      tags:
        - secret-key
      summary: Re-encrypts all secret values, app specs, file keys and registry passwords
        with a new key
      description: RekeySecrets re-encrypts all secret values, app specs, file keys
        and registry passwords with a new key. It also replaces the server's secret
        key file, which protects that key, unless the server uses PostgreSQL and --storage,
        in which case other servers may have copies of the file. An interrupted rekey
        resumes when a server next starts.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RekeySecretsRequest'
      responses:
        "200":
          description: 'OK: the identifier of the key that encrypts secrets at rest'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SecretKey'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/access:
    post:
      operationId: CreateGrant
      tags:
        - access
      summary: Grants temporary SSH access to the selected nodes
      description: CreateGrant grants temporary SSH access to the selected nodes.
        They are notified immediately. It fails with too_large if a node's grants
        would exceed 750 KiB.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CreateGrantRequest'
      responses:
        "201":
          description: 'Created: a time-limited authorization for an SSH key to log
            in to nodes as a local user'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Grant'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.node_inactive.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListGrants
      tags:
        - access
      summary: Lists grants, newest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: user
          in: query
          description: Filter by local user name.
          schema:
            type: string
        - name: node
          in: query
          description: Return only grants that apply to this node (ID or name).
          schema:
            type: string
        - name: include_inactive
          in: query
          description: Include grants that expired or were revoked in the last 30
            days.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/GrantPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/access/{grant}:
    delete:
      operationId: RevokeGrant
      tags:
        - access
      summary: Revokes one grant, or all grants for a local user
      description: RevokeGrant revokes one grant, or all grants for a local user.
        Online nodes are notified immediately. An offline node honors the grant until
        it reconnects, the grant expires, or its cached SSH access list is 7 days
        old.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: grant
          in: path
          description: Grant ID or local user name.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the list of revoked grants'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RevokeGrantResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/access-log:
    get:
      operationId: ListAccessLog
      tags:
        - access-log
      summary: Lists SSH key authorizations, newest first
      description: ListAccessLog lists SSH key authorizations, newest first. Records
        are retained for 30 days, up to 1000 per node.
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: user
          in: query
          description: Filter by local user name.
          schema:
            type: string
        - name: node
          in: query
          description: Filter by node ID or name.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/GrantUsePage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/deployments:
    get:
      operationId: ListDeployments
      tags:
        - deployments
      summary: Lists deployments, newest first
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: query
          description: Filter by app ID or name.
          schema:
            type: string
        - name: node
          in: query
          description: Filter by node ID or name.
          schema:
            type: string
        - name: state
          in: query
          schema:
            $ref: '#/components/schemas/DeploymentState'
        - name: active
          in: query
          description: Omit deployments that failed, were replaced or were removed.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeploymentPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/deployments/{id}:
    get:
      operationId: GetDeployment
      tags:
        - deployments
      summary: Returns a deployment
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one revision of an app on one node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Deployment'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/orphans:
    get:
      operationId: ListOrphans
      tags:
        - orphans
      summary: Lists orphans, newest deployment first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: app
          in: query
          description: Filter by app ID or name, as reported by the node.
          schema:
            type: string
        - name: node
          in: query
          description: Filter by node ID or name.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OrphanPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/orphans/{id}/adopt:
    post:
      operationId: AdoptOrphan
      tags:
        - orphans
      summary: Turns an orphan into a deployment of the app with the same name, without
        restarting it
      description: AdoptOrphan turns an orphan into a deployment of the app with the
        same name, without restarting it. If there is no such app, it is created from
        the orphan's spec and node. Review the spec first, because a later rollback
        can deploy it to all of the app's nodes. It fails with spec_unknown if the
        orphan has no spec.
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AdoptOrphanRequest'
      responses:
        "200":
          description: 'OK: one revision of an app on one node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Deployment'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.name_taken.route_conflict.spec_unknown'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/orphans/{id}:
    delete:
      operationId: RemoveOrphan
      tags:
        - orphans
      summary: Queues a remove command for an orphan
      description: RemoveOrphan queues a remove command for an orphan. The orphan
        remains listed until the command succeeds. It returns 200 if the command has
        finished and 202 otherwise.
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the progress of an app operation, which queues one command
            per node'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "202":
          description: 'Accepted: the progress of an app operation, which queues one
            command per node. The operation is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AppCommands'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.tier_too_low'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/commands:
    post:
      operationId: SendCommand
      tags:
        - commands
      summary: Queues a command for an active node
      description: 'SendCommand queues a command for an active node. A deploy command
        requires the admin scope, and its spec is redacted in responses. It returns
        201. With "Prefer: wait=N", it returns 200 once the command has finished,
        or 202 after N seconds. The traceparent and tracestate headers are propagated
        to the node.'
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/SendCommandRequest'
      responses:
        "200":
          description: 'OK: the current state of the new command'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SendCommandResponse'
        "201":
          description: 'Created: the current state of the new command'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SendCommandResponse'
        "202":
          description: 'Accepted: the current state of the new command. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SendCommandResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.capability_missing.conflict.idempotency_key_in_use.node_inactive.tier_too_low.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListCommands
      tags:
        - commands
      summary: Lists commands, newest first
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: node
          in: query
          description: Filter by node ID or name.
          schema:
            type: string
        - name: app
          in: query
          description: Filter by app ID or name.
          schema:
            type: string
        - name: batch
          in: query
          description: Filter by batch ID.
          schema:
            type: string
        - name: state
          in: query
          schema:
            $ref: '#/components/schemas/State'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CommandStatusPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/commands/{id}:
    get:
      operationId: GetCommand
      tags:
        - commands
      summary: Returns a command
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
        - name: Prefer
          in: header
          description: 'Seconds to wait for the command to finish, in the form wait=30
            (RFC 7240). Values above 60 are treated as 60. Default: do not wait.'
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a command with its current state and result'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CommandStatus'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/commands/{id}/cancel:
    post:
      operationId: CancelCommand
      tags:
        - commands
      summary: Cancels an unacked command, guaranteeing that it never runs
      description: CancelCommand cancels an unacked command, guaranteeing that it
        never runs. It fails with command_acked after the ack, and with command_finished
        if the command has already finished in another state.
      security:
        - operatorToken:
            - operate
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CancelCommandRequest'
      responses:
        "200":
          description: 'OK: a command with its current state and result'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CommandStatus'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.command_acked.conflict.idempotency_key_in_use'
        "410":
          $ref: '#/components/responses/Problem410.command_finished'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/commands/{id}/abandon:
    post:
      operationId: AbandonCommand
      tags:
        - commands
      summary: Stops waiting for the result of an acked command
      description: AbandonCommand stops waiting for the result of an acked command.
        Use it when a node will not come back. The outcome remains unknown, and a
        late result is still recorded. It fails with command_not_acked or command_finished
        in other states.
      security:
        - operatorToken:
            - operate
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AbandonCommandRequest'
      responses:
        "200":
          description: 'OK: a command with its current state and result'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CommandStatus'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.command_not_acked.conflict.idempotency_key_in_use'
        "410":
          $ref: '#/components/responses/Problem410.command_finished'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/batches:
    post:
      operationId: CreateBatch
      tags:
        - batches
      summary: Sends a command to every active node that matches a set of labels
      description: 'CreateBatch sends a command to every active node that matches
        a set of labels. Each node gets its own command, online nodes first. It returns
        201, or fails with no_node_matches. With "Prefer: wait=N", it returns 200
        once the batch has finished, or 202 after N seconds.'
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CreateBatchRequest'
      responses:
        "200":
          description: 'OK: the current state of the new batch'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CreateBatchResponse'
        "201":
          description: 'Created: the current state of the new batch'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CreateBatchResponse'
        "202":
          description: 'Accepted: the current state of the new batch. The operation
            is still in progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Location:
              $ref: '#/components/headers/Location'
            Preference-Applied:
              $ref: '#/components/headers/Preference-Applied'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CreateBatchResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.no_node_matches'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListBatches
      tags:
        - batches
      summary: Lists batches, newest first
      security:
        - operatorToken:
            - read
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BatchPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/batches/{id}:
    get:
      operationId: GetBatch
      tags:
        - batches
      summary: Returns a batch
      description: GetBatch returns a batch. Use ListCommands to list its commands.
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
        - name: Prefer
          in: header
          description: Seconds to wait for the batch to finish, in the form wait=30.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a command sent to multiple nodes, with its progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Batch'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/batches/{id}/resume:
    post:
      operationId: ResumeBatch
      tags:
        - batches
      summary: Resumes a batch that was paused by failures or by a server restore
      description: ResumeBatch resumes a batch that was paused by failures or by a
        server restore. Earlier failures no longer count toward max_failures. It fails
        with batch_finished if the batch is done or canceled.
      security:
        - operatorToken:
            - deploy
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChangeBatchRequest'
      responses:
        "200":
          description: 'OK: a command sent to multiple nodes, with its progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Batch'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.batch_finished.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/batches/{id}/cancel:
    post:
      operationId: CancelBatch
      tags:
        - batches
      summary: Cancels a batch's unacked commands and stops queuing new ones
      description: CancelBatch cancels a batch's unacked commands and stops queuing
        new ones. It fails with batch_finished if the batch has already finished.
      security:
        - operatorToken:
            - operate
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChangeBatchRequest'
      responses:
        "200":
          description: 'OK: a command sent to multiple nodes, with its progress'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Batch'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.batch_finished.conflict.idempotency_key_in_use'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/events:
    get:
      operationId: ListEvents
      tags:
        - events
      summary: Lists or streams events, oldest first by default
      description: |-
        ListEvents lists or streams events, oldest first by default. The after parameter is the ID of the last event received.

        With "Accept: application/x-ndjson", it returns one event per line without pagination. With "Accept: text/event-stream", it streams events with their ID as the SSE id and their kind as the SSE event, and honors Last-Event-ID. Live streams start at the current time unless after or since is set, and send a keepalive at least every 15 seconds.

        Events become visible in the order of their IDs, so a client that polls with the after parameter does not miss any events.
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: node
          in: query
          description: Filter by node ID or name.
          schema:
            type: string
        - name: app
          in: query
          description: Filter by app ID or name.
          schema:
            type: string
        - name: subject
          in: query
          description: Filter by the ID of a command, deployment or token.
          schema:
            type: string
        - name: newest_first
          in: query
          description: Sort from newest to oldest. Not supported for streams.
          schema:
            type: boolean
        - name: since
          in: query
          description: Return only events at or after this RFC 3339 time.
          schema:
            type: string
            format: date-time
        - name: follow
          in: query
          description: With NDJSON, continue streaming new events.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/EventPage'
            application/x-ndjson:
              schema:
                type: string
            text/event-stream:
              schema:
                type: string
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/audit:
    get:
      operationId: ListAudit
      tags:
        - audit
      summary: Lists audit entries, oldest first by default
      description: |-
        ListAudit lists audit entries, oldest first by default. The log covers changes by operators, joins, leaves and operator requests denied with a 4xx status (except 404 for a GET). The after parameter is the seq of the last entry received.

        With "Accept: application/x-ndjson" and no query parameters, it exports the whole log: an AuditHead followed by one AuditEntry per line.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
        - name: actor
          in: query
          description: Filter by operator token ID or name, or by node ID.
          schema:
            type: string
        - name: denied
          in: query
          description: Return only denied requests.
          schema:
            type: boolean
        - name: since
          in: query
          description: Return only entries at or after this RFC 3339 time.
          schema:
            type: string
            format: date-time
        - name: newest_first
          in: query
          description: Sort from newest to oldest.
          schema:
            type: boolean
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AuditEntryPage'
            application/x-ndjson:
              schema:
                type: string
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/operator-tokens:
    post:
      operationId: CreateOperatorToken
      tags:
        - operator-tokens
      summary: Creates an API token
      description: CreateOperatorToken creates an API token. The secret is returned
        only in this response. A retry with the same idempotency key returns a new
        secret for the same token ID, or fails with conflict if the token has been
        used or revoked.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CreateOperatorTokenRequest'
      responses:
        "201":
          description: 'Created: a new operator token, including its secret'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CreatedOperatorToken'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.name_taken'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: ListOperatorTokens
      tags:
        - operator-tokens
      summary: Lists operator tokens, newest first
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperatorTokenPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/operator-tokens/{token}:
    delete:
      operationId: RevokeOperatorToken
      tags:
        - operator-tokens
      summary: Revokes an operator token
      description: RevokeOperatorToken revokes an operator token. New requests fail
        immediately, and open streams close within seconds. To prevent a lockout,
        it fails with last_admin_token for the last non-expiring admin token.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: token
          in: path
          description: Token ID or name, not the secret.
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the metadata of an operator token, without its secret'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/OperatorToken'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use.last_admin_token'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/whoami:
    get:
      operationId: GetIdentity
      tags:
        - whoami
      summary: Returns the caller's name and permissions
      description: GetIdentity returns the caller's name and permissions. It accepts
        every operator token.
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      responses:
        "200":
          description: 'OK: describes an authenticated operator'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Identity'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/sign-in-links:
    post:
      operationId: CreateSignInLink
      tags:
        - sign-in-links
      summary: Creates a single-use link that signs a browser in to the console with
        the permissions of the calling token
      description: CreateSignInLink creates a single-use link that signs a browser
        in to the console with the permissions of the calling token. The link expires
        after 10 minutes. A console session cannot create one. The request takes no
        idempotency key; to retry, create another link.
      security:
        - operatorToken:
            - read
      x-app-limited-tokens: true
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CreateSignInLinkRequest'
      responses:
        "201":
          description: 'Created: a new sign-in link'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SignInLink'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/sessions:
    get:
      operationId: ListSessions
      tags:
        - sessions
      summary: Lists active console sessions, newest first
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/PageRequest.Limit'
        - $ref: '#/components/parameters/PageRequest.After'
      responses:
        "200":
          description: 'OK: one page of a list'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SessionPage'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /api/v1/sessions/{id}:
    delete:
      operationId: RevokeSession
      tags:
        - sessions
      summary: Signs a browser out
      description: RevokeSession signs a browser out. New requests fail immediately,
        and open streams close within seconds.
      security:
        - operatorToken:
            - admin
      parameters:
        - $ref: '#/components/parameters/WriteOptions.IdempotencyKey'
        - $ref: '#/components/parameters/WriteOptions.Wait'
        - name: id
          in: path
          required: true
          schema:
            type: string
      responses:
        "200":
          description: 'OK: a browser''s sign-in to the console, without its secret'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            Idempotent-Replayed:
              $ref: '#/components/headers/Idempotent-Replayed'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Session'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.operator_token_invalid.operator_token_missing'
        "403":
          $ref: '#/components/responses/Problem403.insufficient_scope'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.idempotency_key_in_use'
        "422":
          $ref: '#/components/responses/Problem422.idempotency_key_reused'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
components:
  securitySchemes:
    operatorToken:
      type: http
      scheme: bearer
      description: 'An operator token (`bkn_op_…`). Create one with `beckon server
        token --data DIR` on the server host. Each operation lists its required scope:
        read, operate, deploy or admin. A scope includes the preceding ones.'
  parameters:
    ChangeRolloutRequest.Rollout:
      name: rollout
      in: path
      description: Rollout ID, or an app name for that app's latest rollout.
      required: true
      schema:
        type: string
    DatabaseActionRequest.Database:
      name: database
      in: path
      description: Database ID or name.
      required: true
      schema:
        type: string
    DatabaseRequest.Database:
      name: database
      in: path
      description: Database ID or name.
      required: true
      schema:
        type: string
    MetricsRange.Since:
      name: since
      in: query
      description: 'Start of the range. Default: one hour before the end of the range.'
      schema:
        type: string
        format: date-time
    MetricsRange.StepS:
      name: step_s
      in: query
      description: 'Seconds per value. It is raised if there would be more than 3,000
        values, and rounded up to a multiple of 10, or to whole hours if the range
        starts more than a day ago. Default: a step that yields at most about 240
        values and is longer than the sampling interval.'
      schema:
        type: integer
        minimum: 0
        maximum: 2592000
    MetricsRange.Until:
      name: until
      in: query
      description: 'End of the range. Default: now.'
      schema:
        type: string
        format: date-time
    PageRequest.After:
      name: after
      in: query
      description: Opaque cursor from the next field of the previous page. A malformed
        cursor, or one from another list, is rejected.
      schema:
        type: string
    PageRequest.Limit:
      name: limit
      in: query
      description: 'Page size. Default: 50. Must be positive if set; values above
        200 count as 200.'
      schema:
        type: integer
    SubjectFilter.App:
      name: app
      in: query
      description: Filter volumes by app name.
      schema:
        type: string
    SubjectFilter.Database:
      name: database
      in: query
      description: Filter by database ID or name. A name also matches removed databases.
      schema:
        type: string
    SubjectFilter.Node:
      name: node
      in: query
      description: Filter by node ID or name.
      schema:
        type: string
    SubjectFilter.Type:
      name: type
      in: query
      schema:
        $ref: '#/components/schemas/SubjectType'
    SubjectFilter.Volume:
      name: volume
      in: query
      description: Filter by volume key.
      schema:
        type: string
    WriteOptions.IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: 'Client-chosen key that makes the request safe to retry. It is
        scoped to the operator token and endpoint for 24 hours. An identical retry
        gets the original response with "Idempotent-Replayed: true". A different request
        fails with idempotency_key_reused and a concurrent one with idempotency_key_in_use.
        After a server crash, or if a retry reaches another server while the original
        request is still waiting for completion, the retry gets the response as it
        was when the change was committed. Requests that fail without a change do
        not consume the key.'
      schema:
        type: string
        maxLength: 255
    WriteOptions.Wait:
      name: Prefer
      in: header
      description: 'Seconds to wait for completion, in the form wait=30 (RFC 7240).
        Values above 60 are treated as 60. Default: do not wait.'
      schema:
        type: string
  headers:
    X-Protocol-Min:
      description: Lowest supported protocol version.
      required: true
      schema:
        type: integer
    X-Protocol-Max:
      description: Highest supported protocol version.
      required: true
      schema:
        type: integer
    X-Request-Id:
      description: ID of the request in the server log.
      required: true
      schema:
        type: string
        format: uuid
    ETag:
      description: Entity tag, for use in If-None-Match.
      required: true
      schema:
        type: string
    Accept-Ranges:
      description: Always `bytes`.
      required: true
      schema:
        type: string
    Content-Length:
      description: Size of the body in bytes.
      required: true
      schema:
        type: integer
    Content-Range:
      description: Range returned, such as `bytes 0-9/10`, or `bytes */10` if unsatisfiable.
      required: true
      schema:
        type: string
    Location:
      description: Path of the created resource.
      required: true
      schema:
        type: string
    Preference-Applied:
      description: Wait preference that was honored.
      schema:
        type: string
    Idempotent-Replayed:
      description: Set on the replayed response to an idempotent retry.
      schema:
        type: string
        const: "true"
    Retry-After:
      description: Seconds to wait before retrying. Omitted only for `no_eligible_node`.
      schema:
        type: integer
    WWW-Authenticate:
      description: Authentication scheme required.
      required: true
      schema:
        type: string
    Accept-Encoding:
      description: Supported request encoding.
      required: true
      schema:
        type: string
    Upgrade:
      description: '`beckon/` followed by the highest supported protocol version.
        HTTP/1.1 only.'
      schema:
        type: string
  responses:
    Problem400.invalid:
      description: |-
        Bad Request

        * `invalid`: The request is invalid; the detail identifies the field and constraint. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - invalid
    Problem401.operator_token_invalid.operator_token_missing:
      description: |-
        Unauthorized

        * `operator_token_invalid`: The operator token is unknown, revoked or expired. Create one with `beckon server token --data DIR` on the server host.
        * `operator_token_missing`: The request requires an operator token (Authorization: Bearer bkn_op_…).
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        WWW-Authenticate:
          $ref: '#/components/headers/WWW-Authenticate'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - operator_token_invalid
                      - operator_token_missing
    Problem401.signature_invalid:
      description: |-
        Unauthorized

        * `signature_invalid`: Signature verification failed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        WWW-Authenticate:
          $ref: '#/components/headers/WWW-Authenticate'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - signature_invalid
    Problem403.approval_code_wrong.insufficient_scope:
      description: |-
        Forbidden

        * `approval_code_wrong`: The approval code is incorrect. After five failed attempts the node can no longer be approved.
        * `insufficient_scope`: The operator token's scope does not allow this request; the detail gives the required and actual scopes.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - approval_code_wrong
                      - insufficient_scope
    Problem403.insufficient_scope:
      description: |-
        Forbidden

        * `insufficient_scope`: The operator token's scope does not allow this request; the detail gives the required and actual scopes.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - insufficient_scope
    Problem403.insufficient_scope.secret_not_allowed:
      description: |-
        Forbidden

        * `insufficient_scope`: The operator token's scope does not allow this request; the detail gives the required and actual scopes.
        * `secret_not_allowed`: The app may not use the secret set. Add the app to the set's allowed apps.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - insufficient_scope
                      - secret_not_allowed
    Problem404.not_found:
      description: |-
        Not Found

        * `not_found`: The requested resource does not exist.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - not_found
    Problem409.approval_locked.conflict.idempotency_key_in_use.machine_already_enrolled.not_awaiting_approval:
      description: |-
        Conflict

        * `approval_locked`: Approval is locked after five incorrect codes. Revoke the node and rejoin with a new token.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `machine_already_enrolled`: The machine is already enrolled as the active node given in the detail. The token was not consumed.
        * `not_awaiting_approval`: The node is not awaiting approval: it is already active, has not joined, has left or was revoked.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - approval_locked
                      - conflict
                      - idempotency_key_in_use
                      - machine_already_enrolled
                      - not_awaiting_approval
    Problem409.batch_finished.conflict.idempotency_key_in_use:
      description: |-
        Conflict

        * `batch_finished`: The batch has already finished. Create a new one.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - batch_finished
                      - conflict
                      - idempotency_key_in_use
    Problem409.ca_rotation_incomplete.conflict.idempotency_key_in_use:
      description: |-
        Conflict

        * `ca_rotation_incomplete`: The nodes listed in the detail do not trust the new CA yet and would be locked out. Nothing was changed.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - ca_rotation_incomplete
                      - conflict
                      - idempotency_key_in_use
    ? Problem409.capability_missing.conflict.file_missing.idempotency_key_in_use.no_earlier_revision.no_node_matches.node_inactive.route_conflict.secret_missing.tier_too_low.wrong_node_kind
    : description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `file_missing`: The app's archive no longer exists. Upload it again and update the app.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `no_earlier_revision`: There is no matching revision that ran successfully, so the app cannot be rolled back.
        * `no_node_matches`: No active node has all of the labels.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `route_conflict`: The host and path belong to another app or to the server.
        * `secret_missing`: The app refers to a secret set that does not exist. Create the set or remove it from the app.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - file_missing
                      - idempotency_key_in_use
                      - no_earlier_revision
                      - no_node_matches
                      - node_inactive
                      - route_conflict
                      - secret_missing
                      - tier_too_low
                      - wrong_node_kind
    ? Problem409.capability_missing.conflict.file_missing.idempotency_key_in_use.no_node_matches.node_inactive.route_conflict.secret_missing.tier_too_low.wrong_node_kind
    : description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `file_missing`: The app's archive no longer exists. Upload it again and update the app.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `no_node_matches`: No active node has all of the labels.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `route_conflict`: The host and path belong to another app or to the server.
        * `secret_missing`: The app refers to a secret set that does not exist. Create the set or remove it from the app.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - file_missing
                      - idempotency_key_in_use
                      - no_node_matches
                      - node_inactive
                      - route_conflict
                      - secret_missing
                      - tier_too_low
                      - wrong_node_kind
    ? Problem409.capability_missing.conflict.file_missing.no_earlier_revision.no_node_matches.node_inactive.route_conflict.secret_missing.tier_too_low.wrong_node_kind
    : description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `file_missing`: The app's archive no longer exists. Upload it again and update the app.
        * `no_earlier_revision`: There is no matching revision that ran successfully, so the app cannot be rolled back.
        * `no_node_matches`: No active node has all of the labels.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `route_conflict`: The host and path belong to another app or to the server.
        * `secret_missing`: The app refers to a secret set that does not exist. Create the set or remove it from the app.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - file_missing
                      - no_earlier_revision
                      - no_node_matches
                      - node_inactive
                      - route_conflict
                      - secret_missing
                      - tier_too_low
                      - wrong_node_kind
    ? Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.name_taken.node_inactive.tier_too_low.wrong_node_kind
    : description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
        * `name_taken`: The name is already in use. Choose a different one.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - idempotency_key_in_use
                      - invalid_state
                      - name_taken
                      - node_inactive
                      - tier_too_low
                      - wrong_node_kind
    Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low:
      description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - idempotency_key_in_use
                      - invalid_state
                      - node_inactive
                      - tier_too_low
    Problem409.capability_missing.conflict.idempotency_key_in_use.invalid_state.node_inactive.tier_too_low.wrong_node_kind:
      description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - idempotency_key_in_use
                      - invalid_state
                      - node_inactive
                      - tier_too_low
                      - wrong_node_kind
    Problem409.capability_missing.conflict.idempotency_key_in_use.node_inactive.tier_too_low.volume_in_use:
      description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `volume_in_use`: A deployed service mounts the volume. Remove the mount or the app first.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - idempotency_key_in_use
                      - node_inactive
                      - tier_too_low
                      - volume_in_use
    Problem409.capability_missing.conflict.idempotency_key_in_use.node_inactive.tier_too_low.wrong_node_kind:
      description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - idempotency_key_in_use
                      - node_inactive
                      - tier_too_low
                      - wrong_node_kind
    Problem409.capability_missing.conflict.idempotency_key_in_use.tier_too_low:
      description: |-
        Conflict

        * `capability_missing`: The node's agent lacks a capability that the command requires. Upgrade the agent.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - capability_missing
                      - conflict
                      - idempotency_key_in_use
                      - tier_too_low
    Problem409.certificate_in_use.conflict.idempotency_key_in_use:
      description: |-
        Conflict

        * `certificate_in_use`: A route still uses the certificate.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - certificate_in_use
                      - conflict
                      - idempotency_key_in_use
    Problem409.command_acked.conflict.idempotency_key_in_use:
      description: |-
        Conflict

        * `command_acked`: The command has been acked and can no longer be canceled.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - command_acked
                      - conflict
                      - idempotency_key_in_use
    Problem409.command_not_acked.conflict.idempotency_key_in_use:
      description: |-
        Conflict

        * `command_not_acked`: The command has not been acked. Cancel it instead, which guarantees that it never runs.
        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - command_not_acked
                      - conflict
                      - idempotency_key_in_use
    Problem409.conflict:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
    Problem409.conflict.file_in_use.idempotency_key_in_use:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `file_in_use`: The file is used by an app, a deployment or a recent revision; the detail lists the apps.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - file_in_use
                      - idempotency_key_in_use
    Problem409.conflict.idempotency_key_in_use:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
    Problem409.conflict.idempotency_key_in_use.invalid_state:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - invalid_state
    Problem409.conflict.idempotency_key_in_use.invalid_state.name_taken:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
        * `name_taken`: The name is already in use. Choose a different one.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - invalid_state
                      - name_taken
    Problem409.conflict.idempotency_key_in_use.last_admin_token:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `last_admin_token`: The last non-expiring admin token cannot be revoked. Create another one first.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - last_admin_token
    Problem409.conflict.idempotency_key_in_use.name_taken:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `name_taken`: The name is already in use. Choose a different one.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - name_taken
    Problem409.conflict.idempotency_key_in_use.name_taken.node_inactive.token_used.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `name_taken`: The name is already in use. Choose a different one.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `token_used`: The join token has already been used. Join tokens are single-use.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - name_taken
                      - node_inactive
                      - token_used
                      - wrong_node_kind
    Problem409.conflict.idempotency_key_in_use.name_taken.node_inactive.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `name_taken`: The name is already in use. Choose a different one.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - name_taken
                      - node_inactive
                      - wrong_node_kind
    Problem409.conflict.idempotency_key_in_use.name_taken.route_conflict.spec_unknown:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `name_taken`: The name is already in use. Choose a different one.
        * `route_conflict`: The host and path belong to another app or to the server.
        * `spec_unknown`: The orphan cannot be adopted because its spec is unknown. Remove it, then recreate and deploy the app.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - name_taken
                      - route_conflict
                      - spec_unknown
    Problem409.conflict.idempotency_key_in_use.no_node_matches:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `no_node_matches`: No active node has all of the labels.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - no_node_matches
    Problem409.conflict.idempotency_key_in_use.no_node_matches.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `no_node_matches`: No active node has all of the labels.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - no_node_matches
                      - wrong_node_kind
    Problem409.conflict.idempotency_key_in_use.node_in_use:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `node_in_use`: The node still has apps. Drain it first, or force the removal.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - node_in_use
    Problem409.conflict.idempotency_key_in_use.node_inactive.tier_too_low:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - node_inactive
                      - tier_too_low
    Problem409.conflict.idempotency_key_in_use.node_inactive.tier_too_low.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - node_inactive
                      - tier_too_low
                      - wrong_node_kind
    Problem409.conflict.idempotency_key_in_use.node_inactive.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `node_inactive`: The node is not active and cannot receive commands.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - node_inactive
                      - wrong_node_kind
    Problem409.conflict.idempotency_key_in_use.rollout_finished:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `rollout_finished`: The rollout has already finished.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - rollout_finished
    Problem409.conflict.idempotency_key_in_use.secret_in_use:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `secret_in_use`: The secret set is used by the apps listed in the detail. Remove it from them or force the deletion.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - secret_in_use
    Problem409.conflict.idempotency_key_in_use.secret_missing.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `secret_missing`: The app refers to a secret set that does not exist. Create the set or remove it from the app.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - secret_missing
                      - wrong_node_kind
    Problem409.conflict.idempotency_key_in_use.tier_too_low:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `tier_too_low`: The operation exceeds the node's tier, a privilege limit set at join time or lowered by an operator.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - tier_too_low
    Problem409.conflict.idempotency_key_in_use.token_used:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `idempotency_key_in_use`: A request with this Idempotency-Key is still in progress. Retry later.
        * `token_used`: The join token has already been used. Join tokens are single-use.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - idempotency_key_in_use
                      - token_used
    Problem409.conflict.invalid_state:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - conflict
                      - invalid_state
    Problem409.invalid_state:
      description: |-
        Conflict

        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - invalid_state
    Problem409.node_inactive.wrong_node_kind:
      description: |-
        Conflict

        * `node_inactive`: The node is not active and cannot receive commands.
        * `wrong_node_kind`: The request applies only to machines or only to Kubernetes clusters. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - node_inactive
                      - wrong_node_kind
    Problem410.command_finished:
      description: |-
        Gone

        * `command_finished`: The command has already finished and must not run again.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - command_finished
    Problem413.too_large:
      description: |-
        Request Entity Too Large

        * `too_large`: The body (compressed or decompressed) or a document in it exceeds the limit given in the detail.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - too_large
    Problem415.encoding_unsupported:
      description: |-
        Unsupported Media Type

        * `encoding_unsupported`: The Content-Encoding is not supported. Use gzip or no encoding.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        Accept-Encoding:
          $ref: '#/components/headers/Accept-Encoding'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - encoding_unsupported
    Problem416.range_unsatisfiable:
      description: |-
        Requested Range Not Satisfiable

        * `range_unsatisfiable`: The requested range starts past the end of the file; Content-Range gives the file size.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        Content-Range:
          $ref: '#/components/headers/Content-Range'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - range_unsatisfiable
    Problem422.idempotency_key_reused:
      description: |-
        Unprocessable Entity

        * `idempotency_key_reused`: The Idempotency-Key was already used for a different request. Use a new key.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - idempotency_key_reused
    Problem422.idempotency_key_reused.no_encryption_key:
      description: |-
        Unprocessable Entity

        * `idempotency_key_reused`: The Idempotency-Key was already used for a different request. Use a new key.
        * `no_encryption_key`: The node cannot receive secrets because it has no encryption key. Its agent must supply one when joining or renewing.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - idempotency_key_reused
                      - no_encryption_key
    Problem422.idempotency_key_reused.no_encryption_key.secrets_too_large:
      description: |-
        Unprocessable Entity

        * `idempotency_key_reused`: The Idempotency-Key was already used for a different request. Use a new key.
        * `no_encryption_key`: The node cannot receive secrets because it has no encryption key. Its agent must supply one when joining or renewing.
        * `secrets_too_large`: The combined secret sets of a node or app would exceed the limit given in the detail. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - idempotency_key_reused
                      - no_encryption_key
                      - secrets_too_large
    Problem422.idempotency_key_reused.secrets_too_large:
      description: |-
        Unprocessable Entity

        * `idempotency_key_reused`: The Idempotency-Key was already used for a different request. Use a new key.
        * `secrets_too_large`: The combined secret sets of a node or app would exceed the limit given in the detail. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - idempotency_key_reused
                      - secrets_too_large
    Problem422.no_encryption_key.secrets_too_large:
      description: |-
        Unprocessable Entity

        * `no_encryption_key`: The node cannot receive secrets because it has no encryption key. Its agent must supply one when joining or renewing.
        * `secrets_too_large`: The combined secret sets of a node or app would exceed the limit given in the detail. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - no_encryption_key
                      - secrets_too_large
    Problem500.internal:
      description: |-
        Internal Server Error

        * `internal`: An internal error occurred. Search the server log for the request ID in the instance field.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - internal
    Problem503.no_eligible_node.overloaded.unavailable:
      description: |-
        Service Unavailable

        * `no_eligible_node`: No selected node can run the app. The detail names the missing requirement or the nodes to upgrade.
        * `overloaded`: The server is overloaded. Nothing was changed. Retry after the delay in Retry-After.
        * `unavailable`: The server is temporarily unavailable. Retry after the delay in Retry-After.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        Retry-After:
          $ref: '#/components/headers/Retry-After'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - no_eligible_node
                      - overloaded
                      - unavailable
    Problem503.overloaded.unavailable:
      description: |-
        Service Unavailable

        * `overloaded`: The server is overloaded. Nothing was changed. Retry after the delay in Retry-After.
        * `unavailable`: The server is temporarily unavailable. Retry after the delay in Retry-After.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        Retry-After:
          $ref: '#/components/headers/Retry-After'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - overloaded
                      - unavailable
    Problem503.unavailable:
      description: |-
        Service Unavailable

        * `unavailable`: The server is temporarily unavailable. Retry after the delay in Retry-After.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        Retry-After:
          $ref: '#/components/headers/Retry-After'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - unavailable
    Problem507.storage_full:
      description: |-
        Insufficient Storage

        * `storage_full`: The server's disk is full. Writes fail until space is freed; stored data is intact.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        Retry-After:
          $ref: '#/components/headers/Retry-After'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - storage_full
  schemas:
    AbandonCommandRequest:
      description: AbandonCommandRequest identifies the command to abandon.
      type: object
      required:
        - reason
      properties:
        reason:
          type: string
          minLength: 1
          maxLength: 255
          description: Explanation to store with the command.
      additionalProperties: false
    Action:
      description: |-
        Action is how an agent should react to an error. Every error response includes one, so agents can handle codes they do not recognize.

        * `retry`: Retry with backoff. This is the default for unknown codes.
        * `give_up`: Do not retry; the same request would fail again.
        * `retry_slowly`: Retry every five minutes until an operator fixes the cause.
        * `stop`: Purge local state and exit.
      type: string
      enum:
        - retry
        - give_up
        - retry_slowly
        - stop
    AddAgentBinaryResponse:
      description: AddAgentBinaryResponse is an uploaded binary and its release.
      type: object
      required:
        - binary
        - release
      properties:
        binary:
          $ref: '#/components/schemas/AgentBinary'
        release:
          $ref: '#/components/schemas/AgentRelease'
        created:
          type: boolean
          description: Omitted if the server already had the binary.
    AdoptOrphanRequest:
      description: AdoptOrphanRequest identifies the orphan to adopt.
      type: object
      additionalProperties: false
    AgentBinary:
      description: AgentBinary is the agent's executable for one platform.
      type: object
      required:
        - os
        - arch
        - sha256
        - size_bytes
      properties:
        os:
          type: string
          description: Operating system, as in GOOS.
        arch:
          type: string
          description: CPU architecture, as in GOARCH.
        sha256:
          type: string
          description: SHA-256 of the file, in lowercase hex. GetPublicFile downloads
            it.
        size_bytes:
          type: integer
          format: int64
    AgentRelease:
      description: AgentRelease is a version of the agent that the server can install
        on nodes.
      type: object
      required:
        - version
        - binaries
        - nodes
        - created_at
      properties:
        version:
          type: string
          description: Semantic version without a leading "v".
        binaries:
          type: array
          items:
            $ref: '#/components/schemas/AgentBinary'
          description: One binary per platform, ordered by platform.
        bundled:
          type: boolean
          description: Whether the release was installed with the server rather than
            uploaded.
        default:
          type: boolean
          description: Whether install commands use this release.
        nodes:
          type: integer
          description: Number of active nodes that run this version.
        created_at:
          type: string
          format: date-time
    AgentReleasePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/AgentRelease'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    Alert:
      description: Alert is a problem that needs attention. Nodes that develop the
        same problem at about the same time share one alert.
      type: object
      required:
        - id
        - kind
        - state
        - summary
        - remedy
        - node_count
        - started_at
        - fired_at
      properties:
        id:
          type: string
          description: Time-ordered ID.
        kind:
          $ref: '#/components/schemas/AlertKind'
        state:
          $ref: '#/components/schemas/AlertState'
        summary:
          type: string
          description: One-line description of the problem.
        remedy:
          type: string
          description: What to do about it. Commands are enclosed in backticks.
        app:
          type: string
          description: App name, if the alert concerns an app.
        node_count:
          type: integer
          description: Number of nodes that are still affected or, once the alert
            is resolved, that were affected. Zero if the alert does not concern particular
            nodes.
        nodes:
          type: array
          items:
            type: string
          description: Names of up to 10 of those nodes, sorted.
        started_at:
          type: string
          format: date-time
          description: Time at which the server first observed the problem.
        fired_at:
          type: string
          format: date-time
          description: Time at which the alert fired, after its rule's delay.
        resolved_at:
          type: string
          format: date-time
        resolution:
          type: string
          description: Why the alert was resolved, if the problem did not simply go
            away. For example, its rule was disabled or its node was removed.
    AlertChannel:
      description: AlertChannel is a destination for notifications. Its URL is write-only.
      type: object
      required:
        - name
        - service
        - pending
        - dropped
        - updated_at
      properties:
        name:
          type: string
        service:
          type: string
          description: One of webhook, slack, ntfy or email. New values may be added.
        pending:
          type: integer
          description: Number of notifications waiting for delivery.
        dropped:
          type: integer
          description: Number of notifications discarded because too many were waiting,
            or because they could not be delivered for 24 hours.
        last_success_at:
          type: string
          format: date-time
          description: Time of the last successful delivery or test.
        last_error:
          type: string
          description: Why the last attempt failed. Omitted if it succeeded.
        last_error_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
          description: Time at which the URL was last set.
    AlertChannelPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/AlertChannel'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    AlertChannelRequest:
      description: AlertChannelRequest identifies a channel.
      type: object
      additionalProperties: false
    AlertChannelTest:
      description: AlertChannelTest is the outcome of TestAlertChannel.
      type: object
      required:
        - delivered
      properties:
        delivered:
          type: boolean
          description: Whether the service accepted the notification.
        error:
          type: string
          description: Why delivery failed.
    AlertKind:
      description: |-
        AlertKind identifies the problem that an alert reports. New kinds may be added.

        * `node_offline`: a node stopped sending heartbeats
        * `app_unhealthy`: a deployed app is not running properly
        * `rollout_failed`: failures stopped a rollout
        * `build_failed`: an app's latest build failed
        * `disk_nearly_full`: a node's disk usage reached the threshold
        * `ingress_down`: a node's reverse proxy is not ready
        * `certificate_failing`: a route's certificate is missing or expiring
        * `mesh_down`: a node's mesh has failed, or a gateway cannot reach it
        * `inventory_stale`: a Kubernetes cluster's inventory is not being updated
        * `backup_failed`: the latest backup, copy or verification failed
        * `backup_overdue`: a scheduled backup or its off-node copy is late
        * `database_down`: a managed database is not running
        * `database_read_only`: a managed database reached its storage limit
      type: string
      enum:
        - node_offline
        - app_unhealthy
        - rollout_failed
        - build_failed
        - disk_nearly_full
        - ingress_down
        - certificate_failing
        - mesh_down
        - inventory_stale
        - backup_failed
        - backup_overdue
        - database_down
        - database_read_only
    AlertPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Alert'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    AlertRule:
      description: AlertRule holds the settings of one kind of alert. All rules are
        enabled by default.
      type: object
      required:
        - kind
        - title
        - description
        - enabled
        - delay_s
      properties:
        kind:
          $ref: '#/components/schemas/AlertKind'
        title:
          type: string
          description: Display name, such as "Node offline".
        description:
          type: string
          description: One sentence that states when the rule fires.
        enabled:
          type: boolean
        delay_s:
          type: integer
          description: Seconds that a problem must last before an alert fires.
        threshold_percent:
          type: integer
          description: Usage at which the rule fires. Omitted if the rule has no threshold.
    AlertRulePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/AlertRule'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    AlertState:
      description: AlertState indicates whether an alert's problem persists.
      type: string
      enum:
        - firing
        - resolved
    AllowSignedRequest:
      description: AllowSignedRequest sets whether a node may use signed mode.
      type: object
      required:
        - allow
      properties:
        allow:
          type: boolean
          description: Whether the node may authenticate with HTTP message signatures
            instead of mutual TLS.
      additionalProperties: false
    App:
      description: App is a set of services and the nodes that run them.
      type: object
      required:
        - id
        - name
        - spec
        - placement
        - revision
        - status
        - created_at
        - updated_at
      properties:
        id:
          type: string
        name:
          type: string
        spec:
          $ref: '#/components/schemas/AppSpec'
          description: Redacted spec. ExportApp returns it unredacted.
        placement:
          $ref: '#/components/schemas/Placement'
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
        revision:
          type: integer
          format: int64
          description: Latest deployed revision, or 0 if the app has never been deployed.
        host_access:
          type: boolean
          description: Whether changing the app requires the admin scope because its
            spec, or a revision that may still be running, has host access, such as
            a privileged container or a bind mount.
        status:
          $ref: '#/components/schemas/AppStatus'
        created_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
    AppCommands:
      description: AppCommands is the progress of an app operation, which queues one
        command per node.
      type: object
      required:
        - items
      properties:
        batch:
          $ref: '#/components/schemas/Batch'
          description: Progress on all nodes. Omitted if the operation needs at most
            one command.
        items:
          type: array
          items:
            $ref: '#/components/schemas/CommandStatus'
          description: Up to 50 of the commands, failures first. ListCommands lists
            all commands of the batch.
        warnings:
          type: array
          items:
            type: string
          description: Notices, such as a build that a removal canceled.
    AppDiff:
      description: AppDiff is the difference between two revisions.
      type: object
      required:
        - from
        - to
        - changes
      properties:
        from:
          type: integer
          format: int64
        to:
          type: integer
          format: int64
        changes:
          type: array
          items:
            $ref: '#/components/schemas/Change'
    AppExport:
      description: AppExport holds either a spec or a Compose document. It is a valid
        request body for PutApp and DeployApp.
      type: object
      properties:
        spec:
          $ref: '#/components/schemas/AppSpec'
        compose:
          type: string
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
        node:
          type: string
          description: Node ID or name.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        count:
          type: integer
          minimum: 0
          description: Number of nodes to run the app on. The server chooses them
            by their capacity and the spread setting. Without labels, it chooses among
            all nodes.
        spread:
          type: string
          description: Label key, such as zone. The chosen nodes are spread across
            the values of this label. Requires count.
    AppLogLine:
      description: 'AppLogLine is a record in an app''s log stream: either a line
        or a note about missing lines.'
      type: object
      properties:
        node:
          type: string
          description: Node name.
        instance_id:
          type: string
          description: Instance that wrote the line.
        service:
          type: string
          description: Service name.
        replica:
          type: integer
          description: Replica number, starting at 1.
        at:
          type: string
          format: date-time
          description: Timestamp (node clock). It identifies the line within its instance,
            up to the clock's resolution.
        stream:
          type: string
          description: Either stdout or stderr.
        line:
          type: string
          maxLength: 2000
          description: Text without the line terminator. The agent truncates lines
            to 2000 bytes, ending in "…", and replaces invalid UTF-8.
        note:
          type: string
          description: Human-readable explanation of missing lines.
    AppPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/App'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    AppSpec:
      description: AppSpec describes the services of an app and the resources they
        share. It is the typed form of a Compose file. Both the server and the agent
        validate it. See PROTOCOL.md, "App spec".
      type: object
      required:
        - services
      properties:
        services:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/Service'
          minProperties: 1
          maxProperties: 50
          description: Services by name. Either all run images or all run archives.
        volumes:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/VolumeSpec'
          description: Named volumes by key, which is the name that services use to
            refer to them.
        networks:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/NetworkSpec'
          description: Networks by key. The network `default` exists without being
            declared.
        files:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/FileSource'
          description: Sources of file mounts, by clean relative path, such as `conf/nginx.conf`
            or `.`. No path may be inside another.
        configs:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/InlineFile'
          description: Compose configs by key.
        secret_files:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/InlineFile'
          description: Compose secrets by key. Their content is write-only.
        mirror:
          type: boolean
          description: Copy the services' images into the built-in registry on each
            deploy, so that nodes need no access to other registries.
        source:
          $ref: '#/components/schemas/ComposeSource'
          description: The repository that the spec was loaded from. A deploy request
            that includes no spec reloads the spec from this repository.
        redacted:
          type: boolean
          description: True if values were removed, leaving only the structure. A
            redacted spec cannot be deployed.
    AppState:
      description: |-
        AppState is the overall state of an app.

        * `not_deployed`: no node has the app
        * `deploying`: a deploy is in progress
        * `running`: every instance is ready, completed or stopped on request
        * `completed`: nothing runs: every service has completed or has no replicas
        * `degraded`: some instances are not ready, or their node is offline
        * `stopped`: an operator stopped the app
        * `failed`: the deploy failed on every node, and no earlier revision runs
        * `removing`: removal is in progress
        * `unknown`: none of the app's nodes reports its state
      type: string
      enum:
        - not_deployed
        - deploying
        - running
        - completed
        - degraded
        - stopped
        - failed
        - removing
        - unknown
    AppStatus:
      description: AppStatus summarizes an app's deployments.
      type: object
      required:
        - state
        - ready
        - desired
        - nodes
      properties:
        state:
          $ref: '#/components/schemas/AppState'
        ready:
          type: integer
          description: Ready instances on online nodes.
        desired:
          type: integer
          description: Expected instances on all nodes, excluding those that have
            completed.
        nodes:
          type: integer
          description: Number of nodes that have the app.
        fallback_revision:
          type: integer
          format: int64
          description: Newest revision that is still on the nodes. Set only if the
            latest revision failed and is not deployed on any node, or was rolled
            back automatically.
        message:
          type: string
          description: The most important problem, such as an unhealthy service or
            a failed deploy.
    ApproveNodeRequest:
      description: ApproveNodeRequest carries a node's approval code.
      type: object
      required:
        - code
      properties:
        code:
          type: string
          minLength: 1
          maxLength: 64
          description: Code displayed by the agent, such as K7QF-2M9X. Case, spaces
            and dashes are ignored; O is read as 0, I and L as 1, and U as V.
      additionalProperties: false
    Archive:
      description: Archive refers to an uploaded tar or tar.gz file. The operator
        supplies the file ID, and the server adds the hash and size.
      type: object
      required:
        - file_id
      properties:
        file_id:
          type: string
          description: ID returned by the upload.
        sha256:
          type: string
          description: SHA-256 of the file as nodes download it, in lowercase hex.
        size_bytes:
          type: integer
          format: int64
    AuditCheckpoint:
      description: AuditCheckpoint identifies an audit log entry. A saved checkpoint
        makes it possible to detect later modification or truncation of the log up
        to that entry.
      type: object
      required:
        - seq
        - hash
        - at
      properties:
        seq:
          type: integer
          format: int64
        hash:
          type: string
        at:
          type: string
          format: date-time
          description: Time at which the entry was the latest one.
    AuditEntry:
      description: AuditEntry records a change or a denied request. Entries form a
        hash chain.
      type: object
      required:
        - seq
        - at
        - actor_id
        - actor
        - address
        - operation
        - target
        - outcome
        - summary
        - count
        - previous
        - hash
        - signature
        - key
      properties:
        seq:
          type: integer
          format: int64
          description: Sequence number, starting at 1 with no gaps.
        at:
          type: string
          format: date-time
        actor_id:
          type: string
          description: ID of the operator token, OpenID Connect user or node. Empty
            for other actors.
        actor:
          type: string
          description: Name of the operator token or user.
        address:
          type: string
          description: Client address as seen by the server.
        operation:
          type: string
          description: 'The action: an API route such as "POST /api/v1/nodes/{node}/revoke",
            a CLI command that was run on the server host, "automatic pause" or "automatic
            rollback".'
        target:
          type: string
          description: Values of the route's path parameters.
        outcome:
          type: string
          description: '"ok", the error code of a denied request, or "aggregated"
            for an entry that summarizes rate-limited denials.'
        summary:
          type: string
          description: Events caused by the change, or the reason for the denial.
            Never contains secrets.
        count:
          type: integer
          format: int64
          description: 'Number of requests represented: 1 unless the entry is aggregated.'
        previous:
          type: string
          description: Hash of the previous entry. Empty for the first entry.
        hash:
          type: string
          description: Hex SHA-256 of the fields from `seq` to `previous`, in order,
            each formatted as text and followed by a NUL byte.
        signature:
          type: string
          contentEncoding: base64
          description: The server's signature of the hash, computed as for a signed
            envelope with the tag beckon-audit:v1 and an empty node ID.
        key:
          type: string
          description: ID of the signing key.
    AuditEntryPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/AuditEntry'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    AuditHead:
      description: AuditHead is the first line of an audit export. It allows the entries
        that follow to be verified with only the fingerprint of the fleet CA.
      type: object
      required:
        - head
        - trust
      properties:
        head:
          $ref: '#/components/schemas/Envelope'
          description: AuditCheckpoint of the latest entry, signed with the tag beckon-audit-head:v1.
        trust:
          $ref: '#/components/schemas/Envelope'
          description: Trust document, as returned by GET /agent/v1/trust.
    Availability:
      description: |-
        Availability determines whether the scheduler may use a node.

        * `schedulable`: accepts apps
        * `cordoned`: keeps and updates its apps, but gets no others
        * `draining`: cordoned, and its apps are being moved away
      type: string
      enum:
        - schedulable
        - cordoned
        - draining
    Backup:
      description: Backup is a backup of a database, a volume or the server.
      type: object
      required:
        - id
        - subject
        - kind
        - state
        - on_node
        - created_at
      properties:
        id:
          type: string
        subject:
          $ref: '#/components/schemas/Subject'
        kind:
          $ref: '#/components/schemas/BackupKind'
        schedule:
          type: string
          description: Name of the schedule that created the backup and determines
            its retention.
        state:
          $ref: '#/components/schemas/BackupState'
          description: Outcome of creating the backup.
        error:
          type: string
        version:
          type: integer
          description: PostgreSQL major version of a database backup.
        size_bytes:
          type: integer
          format: int64
        sha256:
          type: string
        duration_ms:
          type: integer
          format: int64
        on_node:
          type: boolean
          description: Whether the backup file is stored on an active node.
        copy:
          $ref: '#/components/schemas/BackupStep'
          description: Progress of the encrypted copy in the server's backup storage.
            A failed copy is retried. Omitted if no copy is planned.
        verification:
          $ref: '#/components/schemas/BackupStep'
          description: The most recent test restore, if any.
        created_at:
          type: string
          format: date-time
    BackupActionRequest:
      description: BackupActionRequest identifies the backup to act on.
      type: object
      additionalProperties: false
    BackupKind:
      description: |-
        BackupKind is the reason why a backup exists.

        * `safety`: Taken before a restore or import.
        * `final`: Taken before a database was removed.
        * `recovered`: Reported by a node to a restored server that had no record of it.
      type: string
      enum:
        - manual
        - scheduled
        - safety
        - final
        - recovered
    BackupPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Backup'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    BackupResult:
      description: BackupResult is the output of a command that can take a backup.
        A command that fails after taking the backup has this output too.
      type: object
      properties:
        backup:
          $ref: '#/components/schemas/LocalBackup'
          description: The backup that was requested, or that was taken automatically
            before a restore or before a database was removed. Omitted if none was
            taken.
        warnings:
          type: array
          items:
            type: string
    BackupSchedule:
      description: A BackupSchedule periodically backs up one database, one volume
        or the server.
      type: object
      required:
        - name
        - subject
        - cron
        - backups
        - next_run_at
        - created_at
      properties:
        name:
          type: string
        subject:
          $ref: '#/components/schemas/Subject'
        cron:
          type: string
          description: A five-field cron expression, or a shorthand such as `@daily`
            or `@every 6h`.
        time_zone:
          type: string
          description: 'IANA time zone of the expression. Default: UTC.'
        keep:
          type: integer
          description: 'Number of successful backups to retain, at most 1000. Default:
            7.'
        verify:
          type: boolean
          description: Verify each backup.
        local_only:
          type: boolean
          description: Do not copy backups off the node.
        live:
          type: boolean
          description: Do not stop services while backing up a volume.
        backups:
          $ref: '#/components/schemas/BackupSummary'
          description: Summary of the backups that this schedule created.
        next_run_at:
          type: string
          format: date-time
        overdue:
          type: boolean
          description: Whether a backup or its off-node copy is late.
        created_at:
          type: string
          format: date-time
    BackupSchedulePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/BackupSchedule'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    BackupScheduleRequest:
      description: BackupScheduleRequest identifies a schedule.
      type: object
      additionalProperties: false
    BackupSource:
      description: BackupSource identifies a backup to read.
      type: object
      required:
        - backup_id
        - sha256
      properties:
        backup_id:
          type: string
        sha256:
          type: string
          description: SHA-256 of the unencrypted backup, in lowercase hex.
        copy:
          $ref: '#/components/schemas/Download'
          description: The off-node copy, if there is one. A restore uses it if the
            local file is missing or corrupt. A verification always uses it.
    BackupState:
      description: BackupState is the progress of a Backup or a BackupStep.
      type: string
      enum:
        - pending
        - succeeded
        - failed
    BackupStep:
      description: BackupStep is the progress of copying or verifying a backup.
      type: object
      required:
        - state
      properties:
        state:
          $ref: '#/components/schemas/BackupState'
        error:
          type: string
        ended_at:
          type: string
          format: date-time
    BackupSummary:
      description: BackupSummary describes how recently a subject was backed up.
      type: object
      properties:
        last_backup_at:
          type: string
          format: date-time
          description: Creation time of the newest successful backup.
        last_copy_at:
          type: string
          format: date-time
          description: Creation time of the newest backup that has an off-node copy.
        last_verified_at:
          type: string
          format: date-time
          description: Time of the most recent successful verification.
        error:
          type: string
          description: Set if the most recent backup, copy or verification failed.
    BackupVolumeRequest:
      description: BackupVolumeRequest holds the parameters of BackupVolume.
      type: object
      properties:
        live:
          type: boolean
          description: Do not stop the services that mount the volume. Files that
            change during the backup may be inconsistent.
      additionalProperties: false
    Batch:
      description: Batch is a command sent to multiple nodes, with its progress.
      type: object
      required:
        - id
        - kind
        - payload
        - labels
        - state
        - nodes
        - waiting
        - commands
        - created_at
      properties:
        id:
          type: string
        kind:
          type: string
        payload: {}
        labels:
          $ref: '#/components/schemas/Labels'
        max_parallel:
          type: integer
        max_failures:
          type: integer
        late_joiners:
          type: boolean
        state:
          $ref: '#/components/schemas/BatchState'
        app:
          type: string
          description: App name, if the batch was created by starting, stopping, restarting
            or removing an app. Such a batch has no labels.
        paused_by_restore:
          type: boolean
          description: Whether a server restore paused the batch. If so, it queues
            no commands until an operator calls ResumeBatch or ResumeFleet.
        nodes:
          type: integer
          description: Number of target nodes.
        waiting:
          type: integer
          description: Number of nodes whose command has not been queued yet.
        commands:
          type: object
          propertyNames:
            $ref: '#/components/schemas/State'
          additionalProperties:
            type: integer
          description: Number of commands by state. Zero counts are omitted.
        created_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
    BatchPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Batch'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    BatchState:
      description: |-
        BatchState is the lifecycle state of a batch.

        * `running`: Commands are being queued or are running.
        * `paused`: The failure limit was reached. Existing commands continue, but no more are queued until the batch is resumed.
        * `done`: Every command has finished, successfully or not.
        * `canceled`: An operator canceled the batch. Acked commands continue.
      type: string
      enum:
        - running
        - paused
        - done
        - canceled
    Build:
      description: 'A Build prepares the images of one deploy: it fetches the sources,
        builds or mirrors each image, and then creates the revision. Until it succeeds,
        the app is unchanged, or does not exist yet. A later deploy of the app cancels
        it.'
      type: object
      required:
        - id
        - app
        - state
        - created_at
      properties:
        id:
          type: string
        app:
          type: string
          description: App name.
        state:
          $ref: '#/components/schemas/BuildState'
        message:
          type: string
          description: What an unfinished build is waiting for, or why the build failed
            or was canceled.
        commits:
          type: array
          items:
            $ref: '#/components/schemas/GitCommit'
          description: Commits that were fetched.
        tasks:
          type: array
          items:
            $ref: '#/components/schemas/BuildTask'
        revision:
          type: integer
          format: int64
          description: Revision that a successful build created.
        rollout_id:
          type: string
          description: Rollout of that revision.
        warnings:
          type: array
          items:
            type: string
          description: Ignored Compose keys and other notices.
        created_by:
          type: string
          description: Name of the operator, or "webhook".
        created_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
    BuildLog:
      description: BuildLog is a part of a build's log.
      type: object
      required:
        - lines
        - next
        - complete
      properties:
        lines:
          type: array
          items:
            $ref: '#/components/schemas/BuildLogLine'
        next:
          type: integer
          format: int64
          description: Value of the `after` parameter for the next request.
        complete:
          type: boolean
          description: Whether the build has ended and no lines follow.
    BuildLogLine:
      description: BuildLogLine is one line of a build's log.
      type: object
      required:
        - number
        - at
        - line
      properties:
        number:
          type: integer
          format: int64
          description: Position in the log, starting at 1.
        at:
          type: string
          format: date-time
          description: Time at which the server received the line.
        task_id:
          type: string
          description: The task that wrote the line. Omitted for messages about the
            whole build.
        service:
          type: string
          description: Service of that task.
        platform:
          type: string
          description: Platform of that task.
        line:
          type: string
    BuildPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Build'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    BuildPayload:
      description: BuildPayload is the payload of a build command.
      type: object
      required:
        - task_id
        - app
        - service
        - platform
        - context
        - input_sha256
        - slot
        - timeout_s
      properties:
        task_id:
          type: string
        app:
          type: string
          description: App name.
        service:
          type: string
        platform:
          type: string
          description: Platform to build for, such as linux/amd64.
        context:
          $ref: '#/components/schemas/Archive'
          description: Encrypted archive of the source directory. Its decryption key
            is in CommandSecrets.FileKeys.
        input_sha256:
          type: string
          description: SHA-256 of the build field of CommandSecrets, in lowercase
            hex.
        slot:
          type: integer
          minimum: 0
          maximum: 15
          description: Builds with the same slot run one at a time.
        timeout_s:
          type: integer
          minimum: 1
          maximum: 14400
          description: Seconds allowed for building and pushing the image.
        mem_bytes:
          type: integer
          format: int64
          description: Memory limit of the build's containers. Zero means unlimited.
    BuildResult:
      description: BuildResult is the output of a successful build command.
      type: object
      required:
        - digest
        - strategy
      properties:
        digest:
          type: string
          description: Digest that PutBuildManifest returned.
        strategy:
          $ref: '#/components/schemas/BuildStrategy'
        warnings:
          type: array
          items:
            type: string
          description: Notices, such as a memory limit that the node cannot enforce.
    BuildSpec:
      description: BuildSpec describes how to build a service's image. Exactly one
        of context and git must be set. Build settings are sent only to the nodes
        that build the image. See PROTOCOL.md, "Builds".
      type: object
      properties:
        context:
          $ref: '#/components/schemas/Archive'
          description: Archive of the source directory, uploaded by PutFile with encrypt=true.
        git:
          $ref: '#/components/schemas/GitSource'
          description: Repository that the server fetches on each deploy.
        platforms:
          type: array
          items:
            type: string
          maxItems: 8
          description: Platforms to build for, such as linux/arm64, in addition to
            those of the nodes that the placement selects.
        timeout_s:
          type: integer
          minimum: 0
          maximum: 14400
          description: 'Seconds allowed for building and pushing the image. Default:
            1800.'
        strategy:
          $ref: '#/components/schemas/BuildStrategy'
          description: 'Default: the strategy that the other settings imply, or else
            the one that the builder detects from the files.'
        args:
          type: object
          additionalProperties:
            type: string
          description: Build arguments or, for static sites and buildpacks, environment
            variables of the build. They can appear in logs and in the image.
        secrets:
          type: object
          additionalProperties:
            type: string
          description: Secrets for RUN --mount=type=secret. Maps each secret ID to
            a key of the app's secret_files.
        labels:
          type: object
          additionalProperties:
            type: string
          description: Labels to add to the image.
        no_cache:
          type: boolean
          description: Do not use cached layers or the image of an earlier build.
        pull:
          type: boolean
          description: Pull base images even if the builder has them.
        network:
          type: string
          description: 'Network of the build''s containers: default or none.'
        extra_hosts:
          type: array
          items:
            type: string
          description: Entries of the form HOST:IP.
        dockerfile:
          type: string
          description: 'Path of the Dockerfile in the source directory. Default: Dockerfile.'
        dockerfile_inline:
          type: string
          description: Content of the Dockerfile, instead of a path.
        target:
          type: string
          description: 'Dockerfile stage to build. Default: the last one.'
        install_cmd:
          type: string
          maxLength: 1000
          description: Shell command that installs dependencies, such as `npm ci`.
        build_cmd:
          type: string
          maxLength: 1000
          description: Shell command that builds the site, such as `npm run build`.
        output_dir:
          type: string
          maxLength: 255
          description: Directory to serve, relative to the source directory.
        spa:
          $ref: '#/components/schemas/SPAMode'
          description: 'Whether to serve index.html for unknown paths. Default: auto.'
        nodejs_image:
          type: string
          maxLength: 255
          description: 'Image in which the commands run. Default: node:lts.'
        server_image:
          type: string
          maxLength: 255
          description: 'nginx image that serves the site. Default: nginx:stable-alpine.'
        builder_image:
          type: string
          maxLength: 255
          description: 'Cloud Native Buildpacks builder image. Default: heroku/builder:24.'
    BuildState:
      description: |-
        BuildState is the progress of a Build or BuildTask.

        * `queued`: waiting to start
        * `running`: in progress
        * `succeeded`: the task produced its image, or the build created its revision
        * `failed`: ended with an error, timed out or was interrupted
        * `canceled`: ended by an operator, a later deploy or another task's failure
      type: string
      enum:
        - queued
        - running
        - succeeded
        - failed
        - canceled
    BuildStrategy:
      description: |-
        BuildStrategy is a method of building an image.

        * `dockerfile`: build a Dockerfile with BuildKit
        * `static`: build a site with Node.js and serve it with nginx
        * `buildpacks`: run Cloud Native Buildpacks (experimental)
      type: string
      enum:
        - dockerfile
        - static
        - buildpacks
    BuildTask:
      description: A BuildTask produces one image. It either builds a service for
        one platform on a node, or mirrors a service's image (copies it into the built-in
        registry).
      type: object
      required:
        - id
        - service
        - state
      properties:
        id:
          type: string
        service:
          type: string
        state:
          $ref: '#/components/schemas/BuildState'
        platform:
          type: string
          description: Platform to build for. Omitted if the task copies an existing
            image.
        mirror_of:
          type: string
          description: Reference of the image to mirror. Omitted when building.
        strategy:
          $ref: '#/components/schemas/BuildStrategy'
          description: Build strategy. Omitted until the builder has detected it.
        node_id:
          type: string
          description: ID of the node that runs the task.
        node:
          type: string
          description: Name of that node.
        image:
          type: string
          description: Resulting image, as beckon.internal/REPOSITORY@DIGEST.
        reused:
          type: boolean
          description: Whether the image comes from an earlier build with the same
            input.
        message:
          type: string
          description: What the task is waiting for, or why it failed.
        failure_log:
          type: array
          items:
            type: string
          description: Up to 30 of the last log lines of a failed task. Omitted for
            tokens that cannot read build logs.
        started_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
    Builder:
      description: Builder is a node's builder settings and current load.
      type: object
      required:
        - node_id
        - node
        - enabled
        - running
      properties:
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        enabled:
          type: boolean
          description: Whether the node builds images for other nodes. Those nodes
            run whatever it produces, so it must be trusted. Even if this is false,
            the node can build an app that runs only on that node.
        max_concurrent:
          type: integer
          minimum: 0
          maximum: 16
          description: 'Number of images to build at a time. Default: 1.'
        mem_bytes:
          type: integer
          format: int64
          description: 'Memory limit of each build, at least 64 MiB. Default: half
            of the node''s memory, divided by max_concurrent.'
        platforms:
          type: array
          items:
            type: string
          maxItems: 8
          description: Platforms that the node can build for by emulation, in addition
            to its own.
        running:
          type: integer
          description: Number of images that the node is building.
    BuilderPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Builder'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    CA:
      description: CA is the status of the fleet's certificate authority. The signing
        and encryption keys are rotated together with it.
      type: object
      required:
        - ca_sha256
        - generation
        - changed_at
        - expires_at
        - pending_nodes
        - pending_count
      properties:
        ca_sha256:
          type: string
          description: Hex SHA-256 fingerprint of the CA certificate, which new nodes
            pin.
        old_ca_sha256:
          type: string
          description: Fingerprint of the previous CA, which is still trusted. Set
            only during a rotation.
        generation:
          type: integer
          format: int64
          description: Increases whenever the trusted keys change. Agents receive
            it as `cursors.trust`.
        changed_at:
          type: string
          format: date-time
          description: Start time of the current generation.
        expires_at:
          type: string
          format: date-time
          description: Expiry time of the CA certificate.
        pending_nodes:
          type: array
          items:
            $ref: '#/components/schemas/PendingNode'
          description: Up to 200 nodes that can still connect but do not trust the
            new CA yet, sorted by name.
        pending_count:
          type: integer
          description: Total number of pending nodes.
    CancelBuildRequest:
      description: CancelBuildRequest identifies the build to cancel.
      type: object
      additionalProperties: false
    CancelCommandRequest:
      description: CancelCommandRequest identifies the command to cancel.
      type: object
      additionalProperties: false
    Certificate:
      description: Certificate is an uploaded TLS certificate, without its private
        key.
      type: object
      required:
        - name
        - hosts
        - issuer
        - expires_at
        - updated_at
        - apps
      properties:
        name:
          type: string
        hosts:
          type: array
          items:
            type: string
          description: DNS names that the certificate covers.
        issuer:
          type: string
          description: Common name of the issuer.
        expires_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
        apps:
          type: array
          items:
            type: string
          description: Names of the apps whose routes use the certificate.
        paused:
          type: boolean
          description: The server was restored from a backup. Changes are stored,
            but nodes do not apply them until an operator resumes the fleet.
    CertificatePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Certificate'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    CertificateState:
      description: |-
        CertificateState describes whether a host has a usable certificate.

        * `valid`: The node presents an unexpired certificate.
        * `pending`: The certificate has not been issued yet.
        * `failed`: Issuance failed and will be retried.
        * `expired`: The node presents an expired certificate.
      type: string
      enum:
        - valid
        - pending
        - failed
        - expired
    CertificateStatus:
      description: CertificateStatus describes the certificate that a node presents
        for a host.
      type: object
      required:
        - host
        - state
      properties:
        host:
          type: string
        state:
          $ref: '#/components/schemas/CertificateState'
        issuer:
          type: string
          description: Common name of the issuer.
        expires_at:
          type: string
          format: date-time
        error:
          type: string
          description: Why the last attempt to obtain or renew it failed. Truncated
            to 500 bytes.
    Change:
      description: Change is one difference between two specs.
      type: object
      required:
        - path
        - op
      properties:
        path:
          type: string
          description: Field path, such as services.web.env.LOG_LEVEL.
        op:
          type: string
          description: One of add, remove or change.
        old:
          type: string
          description: Previous value, formatted for display.
        new:
          type: string
          description: New value, formatted for display.
        redacted:
          type: boolean
          description: True if the values are omitted because they may be confidential.
    ChangeAppRequest:
      description: ChangeAppRequest selects the instances to start, stop or restart.
      type: object
      properties:
        services:
          type: array
          items:
            type: string
          description: 'Service names. Default: all services, except completed jobs.'
        node:
          type: string
          description: 'Node ID or name. Default: all of the app''s nodes.'
      additionalProperties: false
    ChangeBatchRequest:
      description: ChangeBatchRequest identifies the batch to act on.
      type: object
      additionalProperties: false
    ChangeRolloutRequest:
      description: ChangeRolloutRequest identifies the rollout to act on.
      type: object
      additionalProperties: false
    Cluster:
      description: Cluster is a connected Kubernetes cluster. It is also a Node of
        kind kubernetes with the same ID and name, so the node endpoints approve,
        label, configure and revoke it. See PROTOCOL.md, "Kubernetes clusters".
      type: object
      required:
        - id
        - name
        - status
        - presence
        - labels
        - max_tier
        - scope
        - scope_applied
        - inventory
      properties:
        id:
          type: string
        name:
          type: string
        status:
          $ref: '#/components/schemas/NodeStatus'
        presence:
          $ref: '#/components/schemas/Presence'
        labels:
          $ref: '#/components/schemas/Labels'
        last_seen_at:
          type: string
          format: date-time
        agent_version:
          type: string
        kubernetes:
          $ref: '#/components/schemas/KubernetesInfo'
          description: As last reported by the agent. Omitted until its first heartbeat.
        max_tier:
          type: integer
          description: Highest access tier that the Helm release allows (the Helm
            value access.tier). The tier determines which kinds of resources the agent
            may read.
        scope:
          $ref: '#/components/schemas/InventoryScope'
          description: What the agent should collect.
        scope_applied:
          type: boolean
          description: Whether the agent has confirmed that it applied the current
            value of scope.
        inventory:
          $ref: '#/components/schemas/InventorySummary'
    ClusterPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Cluster'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    Code:
      description: A Code is a stable, machine-readable error identifier. Its HTTP
        status never changes, but the accompanying message may.
      type: string
      enum:
        - invalid
        - csr_invalid
        - not_found
        - method_not_allowed
        - encoding_unsupported
        - misdirected
        - too_large
        - conflict
        - name_taken
        - idempotency_key_reused
        - idempotency_key_in_use
        - unavailable
        - overloaded
        - storage_full
        - internal
        - upgrade_required
        - operator_token_missing
        - operator_token_invalid
        - insufficient_scope
        - last_admin_token
        - certificate_missing
        - certificate_invalid
        - certificate_expired
        - signature_invalid
        - stale_signature
        - replayed
        - signing_not_allowed
        - clock_skew
        - node_unknown
        - node_revoked
        - duplicate_identity
        - awaiting_approval
        - approval_required
        - approval_code_wrong
        - approval_locked
        - not_awaiting_approval
        - not_owner
        - workloads_running
        - file_in_use
        - file_missing
        - no_earlier_revision
        - spec_unknown
        - range_unsatisfiable
        - machine_already_enrolled
        - token_invalid
        - token_expired
        - token_used
        - node_inactive
        - no_node_matches
        - tier_too_low
        - ca_rotation_incomplete
        - acked_elsewhere
        - result_conflict
        - batch_finished
        - command_not_acked
        - command_acked
        - command_expired
        - command_canceled
        - command_finished
        - command_lost
        - no_encryption_key
        - secret_in_use
        - volume_in_use
        - capability_missing
        - rollout_finished
        - route_conflict
        - certificate_in_use
        - node_in_use
        - no_eligible_node
        - invalid_state
        - secret_missing
        - secret_not_allowed
        - secrets_too_large
        - wrong_node_kind
        - scope_changed
        - snapshot_required
    Collector:
      description: Collector names a group of resource kinds that is collected and
        paused as a unit.
      type: string
      enum:
        - nodes
        - storageclasses
        - ingressclasses
        - namespaces
        - workloads
        - pods
        - services
        - ingresses
        - volumeclaims
    CollectorState:
      description: |-
        CollectorState indicates whether a collector's resources are up to date.

        * `starting`: The collector is listing its resources for the first time.
        * `running`: The collector has listed its resources and is watching them.
        * `failing`: The Kubernetes API is unreachable or rejects the collector's requests.
        * `paused`: An operator has paused the collector.
        * `disabled`: The collector requires a higher access tier.
      type: string
      enum:
        - starting
        - running
        - failing
        - paused
        - disabled
    CollectorStatus:
      description: CollectorStatus is the state of one collector.
      type: object
      required:
        - name
        - state
      properties:
        name:
          $ref: '#/components/schemas/Collector'
        state:
          $ref: '#/components/schemas/CollectorState'
        error:
          type: string
          description: Why the collector is failing. Truncated to 512 bytes.
    CommandStatus:
      description: CommandStatus is a command with its current state and result.
      type: object
      required:
        - id
        - node_id
        - node
        - seq
        - kind
        - payload
        - state
        - never_ran
        - created_at
        - expires_at
      properties:
        id:
          type: string
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        seq:
          type: integer
          format: int64
          description: Sequence number of the command. Increases per node.
        batch_id:
          type: string
          description: ID of the batch that created the command, if any.
        kind:
          type: string
        payload: {}
        state:
          $ref: '#/components/schemas/State'
        reason:
          type: string
          description: Machine-readable reason for the state. For an abandoned command,
            the text supplied by the operator.
        never_ran:
          type: boolean
          description: True only if the command is guaranteed not to have run.
        waiting_on:
          type: string
          description: Human-readable description of what an unfinished command is
            waiting for.
        node_offline_since:
          type: string
          format: date-time
          description: Last heartbeat of the node, if it is offline and the command
            is unfinished.
        queue_position:
          type: integer
          description: Position among the node's unacked commands, starting at 1.
            Omitted once acked.
        requested_by:
          type: string
          description: Name of the operator who requested the command.
        traceparent:
          type: string
          description: W3C traceparent of the command's span.
        created_at:
          type: string
          format: date-time
        expires_at:
          type: string
          format: date-time
        delivered_at:
          type: string
          format: date-time
        acked_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
        result:
          $ref: '#/components/schemas/Result'
          description: Result reported by the agent. A lost or abandoned command may
            have a late result.
    CommandStatusPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/CommandStatus'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    ComposeSource:
      description: ComposeSource is a Compose project in a git repository. Its files
        can refer to anything else in the repository, but not to the server's files
        or environment.
      type: object
      required:
        - url
      properties:
        url:
          type: string
          minLength: 1
          maxLength: 1024
          description: An https, http or ssh URL, or USER@HOST:PATH. It must not contain
            a password or token; store those with PutGitCredential.
        ref:
          type: string
          maxLength: 255
          description: 'Branch, tag or full commit hash. Default: the repository''s
            default branch.'
        dir:
          type: string
          description: 'Subdirectory. Default: the root of the repository.'
        files:
          type: array
          items:
            type: string
          maxItems: 10
          description: 'Compose files, relative to dir. Default: the files that Docker
            Compose would find there.'
        profiles:
          type: array
          items:
            type: string
          maxItems: 20
          description: Compose profiles to enable.
        variables:
          type: object
          additionalProperties:
            type: string
          description: Variables to interpolate. They override those in the repository's
            .env file.
    Condition:
      description: Condition describes one aspect of a node's status. Conditions are
        computed on demand and never block commands. Their status is Unknown, with
        reason NotSeenSinceStart or NotReported, if the server has no recent report
        from the node. See PROTOCOL.md, "Conditions".
      type: object
      required:
        - type
        - status
        - reason
      properties:
        type:
          $ref: '#/components/schemas/ConditionType'
        status:
          $ref: '#/components/schemas/ConditionStatus'
        reason:
          type: string
          description: Machine-readable reason. New values may be added.
        message:
          type: string
          description: Human-readable explanation and remedy.
        since:
          type: string
          format: date-time
          description: Time at which this server process first observed the current
            status and reason.
    ConditionStatus:
      description: ConditionStatus indicates whether a condition holds.
      type: string
      enum:
        - "True"
        - "False"
        - Unknown
    ConditionType:
      description: |-
        ConditionType identifies a node condition.

        * `Connected`: The server can notify the agent of new work immediately. Reasons: Open, Polling, NoStream.
        * `ConfigApplied`: The agent has applied the latest configuration. Reasons: Applied, NotApplied, NotReported, NotConnected.
        * `Compatible`: The server supports the agent's protocol version. Reasons: Current, LegacyAgent, ProtocolTooNew, ProtocolTooOld.
        * `DockerAvailable`: The node can run containers. Reasons: Available, Absent, PermissionDenied, Unresponsive, TooOld, Unusable.
        * `ClockSynchronized`: The node's clock is within 5 seconds of the server's. Reasons: Synchronized, Ahead, Behind.
        * `StateWritable`: The agent can write to its state directory. Reasons: Writable, WriteFailed.
        * `DuplicateIdentity`: A second agent is using the node's identity. Reasons: MultipleAgents, SingleAgent.
        * `IngressReady`: The node's reverse proxy is serving its routes. Present only if ingress is enabled. Reasons: Serving, Starting, PortInUse, CaddyTooOld, CaddyUnavailable, ConfigRejected, TierTooLow.
        * `MeshReady`: The node's mesh interface is configured. Present only if the mesh is enabled. Reasons: Configured, Starting, RangeConflict, PortInUse, Unavailable, ProxyUnavailable, TierTooLow.
        * `RegistryReachable`: The node can use the built-in registry. Present only if the node has Docker and has checked the registry. Reasons: Reachable, Unreachable.
      type: string
      enum:
        - Connected
        - ConfigApplied
        - Compatible
        - DockerAvailable
        - ClockSynchronized
        - StateWritable
        - DuplicateIdentity
        - IngressReady
        - MeshReady
        - RegistryReachable
    Config:
      description: Config is the effective configuration of a node's agent. The agent
        uses its own defaults for omitted fields.
      type: object
      required:
        - digest
      properties:
        digest:
          type: string
          description: Digest of the settings. The server announces it as `cursors.config`,
            and the agent reports it as `config_digest` once it has applied them.
        tier:
          type: integer
          minimum: 0
          maximum: 3
          description: 'Highest privilege level that the server has on the node: 0
            (read-only) to 3 (full control). It can lower, but never raise, the level
            chosen when the node joined.'
        log_level:
          $ref: '#/components/schemas/LogLevel'
          description: 'Agent log level. Default: info.'
        metrics_interval_s:
          type: integer
          minimum: 0
          maximum: 3600
          description: 'Seconds between metrics samples, 10 to 3600. Default (also
            for 0): 30.'
        servers:
          type: array
          items:
            type: string
          maxItems: 8
          description: HTTPS URLs of the agent listener in failover order, without
            a trailing slash.
        paused_collectors:
          type: array
          items:
            $ref: '#/components/schemas/Collector'
          description: Inventory collectors that do not run. Only for a Kubernetes
            cluster.
        excluded_namespaces:
          type: array
          items:
            type: string
          maxItems: 256
          description: Namespaces to omit from the inventory. Only for a Kubernetes
            cluster.
    ConflictPolicy:
      description: |-
        ConflictPolicy resolves a file in a writable mount that has changed both in the upload and on the node.

        * `local`: overwrite the node's file with the upload
        * `node`: keep the node's file
      type: string
      enum:
        - local
        - node
    ContainerOptions:
      description: ContainerOptions holds engine settings. Unless noted, each has
        the meaning of the Compose key of the same name.
      type: object
      properties:
        name:
          type: string
          description: The Compose key container_name.
        hostname:
          type: string
        domainname:
          type: string
        user:
          type: string
        group_add:
          type: array
          items:
            type: string
        working_dir:
          type: string
        labels:
          type: object
          additionalProperties:
            type: string
        init:
          type: boolean
        read_only:
          type: boolean
        tty:
          type: boolean
        stdin_open:
          type: boolean
        tmpfs:
          type: object
          additionalProperties:
            type: string
          description: Mount options by container path.
        shm_size_bytes:
          type: integer
          format: int64
        ulimits:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/Ulimit'
        sysctls:
          type: object
          additionalProperties:
            type: string
        oom_score_adj:
          type: integer
        logging:
          $ref: '#/components/schemas/Logging'
        expose:
          type: array
          items:
            type: string
          description: Ports or port ranges with an optional protocol, such as 53/udp.
        dns:
          type: array
          items:
            type: string
        dns_search:
          type: array
          items:
            type: string
        dns_opt:
          type: array
          items:
            type: string
        extra_hosts:
          type: array
          items:
            type: string
          description: Entries of the form HOST:IP.
        network_mode:
          type: string
          description: One of none, host, bridge, service:NAME or container:NAME.
        pid:
          type: string
        ipc:
          type: string
        uts:
          type: string
        cgroup:
          type: string
        userns_mode:
          type: string
        privileged:
          type: boolean
        cap_add:
          type: array
          items:
            type: string
        cap_drop:
          type: array
          items:
            type: string
        security_opt:
          type: array
          items:
            type: string
        runtime:
          type: string
          description: OCI runtime, such as nvidia.
        devices:
          type: array
          items:
            $ref: '#/components/schemas/Device'
        device_cgroup_rules:
          type: array
          items:
            type: string
        device_requests:
          type: array
          items:
            $ref: '#/components/schemas/DeviceRequest'
          description: The Compose keys gpus and deploy.resources.reservations.devices.
    CreateBatchRequest:
      description: CreateBatchRequest describes a command and the nodes to run it
        on.
      type: object
      required:
        - kind
        - payload
      properties:
        labels:
          $ref: '#/components/schemas/Labels'
          maxProperties: 32
          description: Selects every active node that has all of these labels. Required
            unless ingress is set.
        ingress:
          type: boolean
          description: Select only nodes that have ingress enabled. Cannot be combined
            with late_joiners.
        kind:
          type: string
          minLength: 1
          description: Command kind. See PROTOCOL.md, "Command kinds".
        payload:
          description: Kind-specific payload, at most 256 KiB, shared by all nodes.
        expires_in_s:
          type: integer
          minimum: 0
          maximum: 2592000
          description: 'Seconds from queuing until each command expires if not acked.
            Default: 900.'
        max_parallel:
          type: integer
          minimum: 0
          description: 'Maximum number of unfinished commands at a time. Default:
            unlimited.'
        max_failures:
          type: integer
          minimum: 0
          description: 'Pause after this many commands finish in a state other than
            succeeded, superseded or canceled. Default: never pause.'
        late_joiners:
          type: boolean
          description: Also include nodes that become active or gain the labels while
            the batch runs.
      additionalProperties: false
    CreateBatchResponse:
      description: CreateBatchResponse is the current state of the new batch.
      type: object
      required:
        - id
        - kind
        - payload
        - labels
        - state
        - nodes
        - waiting
        - commands
        - created_at
      properties:
        id:
          type: string
        kind:
          type: string
        payload: {}
        labels:
          $ref: '#/components/schemas/Labels'
        max_parallel:
          type: integer
        max_failures:
          type: integer
        late_joiners:
          type: boolean
        state:
          $ref: '#/components/schemas/BatchState'
        app:
          type: string
          description: App name, if the batch was created by starting, stopping, restarting
            or removing an app. Such a batch has no labels.
        paused_by_restore:
          type: boolean
          description: Whether a server restore paused the batch. If so, it queues
            no commands until an operator calls ResumeBatch or ResumeFleet.
        nodes:
          type: integer
          description: Number of target nodes.
        waiting:
          type: integer
          description: Number of nodes whose command has not been queued yet.
        commands:
          type: object
          propertyNames:
            $ref: '#/components/schemas/State'
          additionalProperties:
            type: integer
          description: Number of commands by state. Zero counts are omitted.
        created_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
    CreateDatabaseRequest:
      description: CreateDatabaseRequest describes a new database.
      type: object
      required:
        - name
      properties:
        name:
          type: string
          description: Lowercase letters, digits and hyphens.
        version:
          type: integer
          description: 'PostgreSQL major version, 14 to 17. Default: the version of
            from_backup, or 17.'
        storage_bytes:
          type: integer
          format: int64
          description: 'Storage limit. Default: the limit of the database that from_backup
            was taken from, or 10 GiB.'
        mem_bytes:
          type: integer
          format: int64
          description: 'Memory limit. Default: the limit of the database that from_backup
            was taken from, or 512 MiB.'
        node:
          type: string
          description: 'Node ID or name. Default: the eligible node with the fewest
            databases.'
        labels:
          $ref: '#/components/schemas/Labels'
          description: Labels that the node must have.
        allowed_apps:
          type: array
          items:
            type: string
          description: Names of the apps that may link to the database.
        password:
          type: string
          description: 'Default: a random password.'
        from_backup:
          type: string
          description: ID of a backup to restore into the new database. Requires the
            admin scope.
      additionalProperties: false
    CreateGrantRequest:
      description: CreateGrantRequest describes a new grant. At least one of nodes,
        labels and all_nodes is required.
      type: object
      required:
        - user
        - key
      properties:
        user:
          type: string
          minLength: 1
          maxLength: 64
          description: Local user to log in as. The user must already exist on the
            nodes.
        key:
          type: string
          description: 'One OpenSSH public key: Ed25519, ECDSA, their security-key
            variants, or RSA with at least 2048 bits. Private keys are rejected.'
        options:
          type: array
          items:
            type: string
          maxItems: 20
          description: 'Options for authorized_keys: restrict, no-touch-required and
            verify-required; pty, agent-forwarding, port-forwarding, X11-forwarding
            and user-rc, each optionally prefixed with "no-"; and command=, from=,
            permitopen= and permitlisten= with an unquoted value of up to 1000 bytes.'
        nodes:
          type: array
          items:
            type: string
          maxItems: 200
          description: Node IDs or names; responses use names. Names are resolved
            when the selector is stored, so a later node with the same name does not
            match.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        all_nodes:
          type: boolean
          description: Selects all current and future nodes. Cannot be combined with
            nodes or labels.
        expires_in_s:
          type: integer
          minimum: 0
          maximum: 31536000
          description: 'Lifetime in seconds. Default: 8 hours. Maximum: 365 days.'
      additionalProperties: false
    CreateJoinTokenRequest:
      description: CreateJoinTokenRequest configures a join token and the node it
        enrolls.
      type: object
      properties:
        name:
          type: string
          maxLength: 40
          description: 'Unique node name: lowercase letters, digits and "-". Default:
            derived from the host name.'
        labels:
          $ref: '#/components/schemas/Labels'
          description: Labels to assign to the node.
        expires_in_s:
          type: integer
          minimum: 0
          maximum: 2592000
          description: 'Lifetime in seconds. Default: 3600. Maximum: 30 days.'
        replaces:
          type: string
          description: ID or name of a node to revoke when the new one joins. That
            node may already be revoked, and must be of the same kind. A new Kubernetes
            cluster inherits the old one's inventory scope, which selects the resources
            to report.
        allow_machine_reuse:
          type: boolean
          description: Allow the join even if an active node has the same machine
            ID.
        auto_approve:
          type: boolean
          description: Activate the node without operator approval.
        allow_signed:
          type: boolean
          description: Allow the node to authenticate with HTTP message signatures
            instead of mutual TLS ("signed mode"), as it must behind a TLS-intercepting
            proxy.
        kubernetes:
          $ref: '#/components/schemas/KubernetesInstall'
          description: Set to connect a Kubernetes cluster instead of a machine.
      additionalProperties: false
    CreateOperatorTokenRequest:
      description: CreateOperatorTokenRequest describes a new operator token.
      type: object
      required:
        - name
        - scope
      properties:
        name:
          type: string
          minLength: 1
          maxLength: 40
          description: 'Name shown in the audit log: lowercase letters, digits and
            "-". Must be unique among active tokens.'
        scope:
          $ref: '#/components/schemas/Scope'
          description: One of read, operate, deploy or admin.
        apps:
          type: array
          items:
            type: string
          description: 'Limits the token to the apps with these names. Not allowed
            with the admin scope. Default: no limit.'
        expires_in_s:
          type: integer
          minimum: 1
          maximum: 315360000
          description: 'Lifetime in seconds. Default: no expiry. Maximum: 10 years.'
      additionalProperties: false
    CreateSignInLinkRequest:
      description: CreateSignInLinkRequest is the empty request of CreateSignInLink.
      type: object
      additionalProperties: false
    CreateTransferRequest:
      description: CreateTransferRequest holds the parameters of CreateTransfer.
      type: object
      additionalProperties: false
    CreatedJoinToken:
      description: CreatedJoinToken is a new join token with everything needed to
        use it.
      type: object
      required:
        - id
        - node_id
        - node
        - kind
        - state
        - created_at
        - expires_at
        - auto_approve
        - token
        - ca_sha256
        - url
        - command
      properties:
        id:
          type: string
        node_id:
          type: string
        node:
          type: string
          description: Node name. An unnamed node has a "pending-" placeholder until
            it joins.
        kind:
          $ref: '#/components/schemas/NodeKind'
        state:
          $ref: '#/components/schemas/JoinTokenState'
        created_at:
          type: string
          format: date-time
        expires_at:
          type: string
          format: date-time
        used_at:
          type: string
          format: date-time
        auto_approve:
          type: boolean
          description: Whether the node is activated without operator approval.
        token:
          type: string
          description: Secret (`bkn_join_…`). It cannot be retrieved later.
        ca_sha256:
          type: string
          description: SHA-256 fingerprint of the fleet CA, in hex.
        url:
          type: string
          description: URL of the agent listener.
        command:
          type: string
          description: Shell command that joins a machine on which the agent is installed
            or, for a Kubernetes cluster, the Helm command that installs the agent.
        install_command:
          type: string
          description: Shell command that downloads the agent, installs it as a systemd
            service and joins. Omitted if the server has no agent release.
        kubernetes:
          $ref: '#/components/schemas/KubernetesInstall'
          description: Values in the Helm command, with defaults applied. Set for
            a Kubernetes cluster.
        warnings:
          type: array
          items:
            type: string
          description: Problems that may prevent the command from working.
    CreatedOperatorToken:
      description: CreatedOperatorToken is a new operator token, including its secret.
      type: object
      required:
        - id
        - scope
        - state
        - created_at
        - token
      properties:
        id:
          type: string
        name:
          type: string
          description: Tokens created on the server host are named admin, admin-2
            and so on.
        scope:
          $ref: '#/components/schemas/Scope'
        state:
          $ref: '#/components/schemas/OperatorTokenState'
        created_at:
          type: string
          format: date-time
        apps:
          type: array
          items:
            type: string
          description: Names of the apps that the token is limited to. Omitted if
            there is no limit.
        expires_at:
          type: string
          format: date-time
          description: Omitted if the token does not expire.
        last_used_at:
          type: string
          format: date-time
          description: Time of the last use, accurate to one minute.
        token:
          type: string
          description: Bearer token (`bkn_op_…`). It cannot be retrieved later.
    DBBackupPayload:
      description: DBBackupPayload is the payload of a db.backup command.
      type: object
      required:
        - database_id
        - backup_id
      properties:
        database_id:
          type: string
        backup_id:
          type: string
    DBImportPayload:
      description: DBImportPayload is the payload of a db.import command.
      type: object
      required:
        - database_id
      properties:
        database_id:
          type: string
        upload:
          $ref: '#/components/schemas/Download'
          description: The uploaded dump. If omitted, the agent fetches CommandSecrets.ImportURL.
        mode:
          $ref: '#/components/schemas/ImportMode'
          description: 'What to do with existing data. Default: the mode `empty`.'
        safety_backup_id:
          type: string
          description: ID for a backup of the current data, which is taken first.
            If that backup fails, nothing is replaced.
    DBImportResult:
      description: DBImportResult is the output of a db.import command, even one that
        failed.
      type: object
      properties:
        backup:
          $ref: '#/components/schemas/LocalBackup'
          description: The backup that was requested, or that was taken automatically
            before a restore or before a database was removed. Omitted if none was
            taken.
        warnings:
          type: array
          items:
            type: string
        format:
          type: string
          description: One of plain, custom or tar, followed by +gzip if it was compressed.
        read_bytes:
          type: integer
          format: int64
          description: Bytes read, after decompression.
        source_version:
          type: string
          description: PostgreSQL version that the dump came from, such as 15.4.
        skipped_statements:
          type: integer
          description: Number of statements that were left out, such as grants and
            owner changes.
        error_line:
          type: integer
          description: Line of a plain SQL dump at which the import failed.
    DBPayload:
      description: DBPayload is the payload of a db.stop or db.purge command.
      type: object
      required:
        - database_id
      properties:
        database_id:
          type: string
    DBProvisionPayload:
      description: DBProvisionPayload is the payload of a db.provision command.
      type: object
      required:
        - database_id
        - name
        - version
        - image
        - storage_bytes
        - mem_bytes
      properties:
        database_id:
          type: string
        name:
          type: string
        version:
          type: integer
          description: PostgreSQL major version. It cannot be changed.
        image:
          type: string
          description: Container image reference.
        storage_bytes:
          type: integer
          format: int64
          description: Size at which the database becomes read-only.
        mem_bytes:
          type: integer
          format: int64
          description: Memory limit of the container.
        require_data:
          type: boolean
          description: Fail if the database's data is missing, instead of creating
            an empty database.
    DBRemovePayload:
      description: DBRemovePayload is the payload of a db.remove command.
      type: object
      required:
        - database_id
      properties:
        database_id:
          type: string
        final_backup_id:
          type: string
          description: ID for a final backup, which is taken first. If that backup
            fails, nothing is deleted.
    DBRestorePayload:
      description: DBRestorePayload is the payload of a db.restore or db.verify command.
      type: object
      required:
        - database_id
        - source
      properties:
        database_id:
          type: string
        source:
          $ref: '#/components/schemas/BackupSource'
        safety_backup_id:
          type: string
          description: ID for a backup of the current data, which is taken first.
            If that backup fails, nothing is replaced.
    Database:
      description: Database is a managed PostgreSQL database. It stays on one node.
      type: object
      required:
        - id
        - name
        - version
        - image
        - storage_bytes
        - mem_bytes
        - node_id
        - node
        - node_online
        - state
        - host
        - allowed_apps
        - linked_apps
        - backups
        - created_at
      properties:
        id:
          type: string
        name:
          type: string
        version:
          type: integer
          description: PostgreSQL major version. It cannot be changed.
        image:
          type: string
          description: Container image reference.
        storage_bytes:
          type: integer
          format: int64
          description: Size at which the database becomes read-only.
        mem_bytes:
          type: integer
          format: int64
          description: Memory limit of the container.
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        node_online:
          type: boolean
          description: If false, the state and usage may be out of date.
        state:
          $ref: '#/components/schemas/DatabaseState'
        message:
          type: string
          description: Why the database is down or read-only.
        used_bytes:
          type: integer
          format: int64
        connections:
          type: integer
        read_only:
          type: boolean
          description: Whether writes are disabled because the storage limit was reached.
        host:
          type: string
          description: Host name for linked apps.
        allowed_apps:
          type: array
          items:
            type: string
          description: Names of the apps that may link to the database.
        linked_apps:
          type: array
          items:
            type: string
          description: Names of the apps that link to the database.
        backups:
          $ref: '#/components/schemas/BackupSummary'
        warnings:
          type: array
          items:
            type: string
          description: Problems that need attention, such as a failed backup.
        created_at:
          type: string
          format: date-time
        reported_at:
          type: string
          format: date-time
        purge_at:
          type: string
          format: date-time
          description: When the backups of a removed database will be deleted.
    DatabaseActionRequest:
      description: DatabaseActionRequest identifies the database to act on.
      type: object
      additionalProperties: false
    DatabaseLogLine:
      description: DatabaseLogLine is a line of a PostgreSQL log.
      type: object
      required:
        - at
        - line
      properties:
        at:
          type: string
          format: date-time
        line:
          type: string
    DatabaseLogs:
      description: DatabaseLogs is the response of GetDatabaseLogs.
      type: object
      required:
        - lines
        - cursor
      properties:
        lines:
          type: array
          items:
            $ref: '#/components/schemas/DatabaseLogLine'
        cursor:
          type: integer
          format: int64
          description: Value to pass as the after parameter to get newer lines.
    DatabasePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Database'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    DatabaseSpec:
      description: DatabaseSpec is the configuration of a managed database.
      type: object
      required:
        - name
        - version
        - image
        - storage_bytes
        - mem_bytes
      properties:
        name:
          type: string
        version:
          type: integer
          description: PostgreSQL major version. It cannot be changed.
        image:
          type: string
          description: Container image reference.
        storage_bytes:
          type: integer
          format: int64
          description: Size at which the database becomes read-only.
        mem_bytes:
          type: integer
          format: int64
          description: Memory limit of the container.
    DatabaseState:
      description: |-
        DatabaseState is the lifecycle state of a Database.

        * `failed`: The database could not be created and has never run.
        * `lost`: The node was revoked, has left or was deleted.
        * `removed`: Only the backups remain.
      type: string
      enum:
        - creating
        - starting
        - running
        - stopping
        - stopped
        - restoring
        - importing
        - removing
        - failed
        - lost
        - removed
    DatabaseStatus:
      description: DatabaseStatus is a database as observed by its node.
      type: object
      required:
        - database_id
        - state
      properties:
        database_id:
          type: string
        state:
          $ref: '#/components/schemas/DatabaseState'
          description: One of running, stopped or failed.
        spec:
          $ref: '#/components/schemas/DatabaseSpec'
          description: The applied configuration, from which a restored server can
            recover a database that it has no record of.
        provisioned_by:
          type: string
          description: ID of the last db.provision command that was applied.
        used_bytes:
          type: integer
          format: int64
        connections:
          type: integer
        read_only:
          type: boolean
          description: Whether writes are disabled because the storage limit was reached.
        message:
          type: string
          description: Why the database is down or read-only.
    Dependency:
      description: Dependency is a condition that another service must meet.
      type: object
      properties:
        condition:
          $ref: '#/components/schemas/DependencyCondition'
          description: 'Default: service_started.'
        restart:
          type: boolean
          description: Restart this service when the other one is replaced or restarted.
    DependencyCondition:
      description: |-
        DependencyCondition is a condition of the Compose key depends_on.

        * `service_started`: Every replica has started.
        * `service_healthy`: Every replica passes its health check and readiness probe.
        * `service_completed_successfully`: Every replica has exited with code 0.
      type: string
      enum:
        - service_started
        - service_healthy
        - service_completed_successfully
    DeployAppRequest:
      description: DeployAppRequest describes a deploy. If it includes a spec or a
        placement, the app is created or updated in the same transaction.
      type: object
      properties:
        spec:
          $ref: '#/components/schemas/AppSpec'
        compose:
          type: string
          description: Contents of a Compose file. It cannot refer to other files.
        variables:
          type: object
          additionalProperties:
            type: string
          description: Variables to interpolate into the Compose document.
        git:
          $ref: '#/components/schemas/ComposeSource'
          description: Compose project in a git repository, which the server fetches.
            Only a deploy or a plan accepts it.
        mirror:
          type: boolean
          description: 'Whether to copy the app''s images into the built-in registry.
            If set, it overrides the spec. Default: true if the spec or the stored
            app enables it.'
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
          description: 'Rollout policy. Fields that are set override those in the
            Compose document. Default: the app''s current policy.'
        expected_revision:
          type: integer
          format: int64
          description: If set, the request fails with conflict unless this equals
            the app's latest revision. Use 0 for an app that has never been deployed.
        image:
          type: string
          maxLength: 255
        build:
          $ref: '#/components/schemas/BuildSpec'
        archive:
          $ref: '#/components/schemas/Archive'
        command:
          type: array
          items:
            type: string
        env:
          type: object
          additionalProperties:
            type: string
        port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'TCP port that the instance listens on. Default: 8080 with
            build and routes, and otherwise none.'
        publish:
          type: string
          description: 'Node address at which to publish the port, as IP:PORT. Requires
            port. Default: a free port on 127.0.0.1, or none if a route forwards to
            the port.'
        resources:
          $ref: '#/components/schemas/Resources'
        restart:
          $ref: '#/components/schemas/RestartPolicy'
          description: 'Default: unless-stopped.'
        min_ready_s:
          type: integer
          minimum: 0
          maximum: 240
        secrets:
          type: array
          items:
            type: string
        databases:
          type: array
          items:
            type: string
          description: Names of the managed databases to link to.
        routes:
          type: array
          items:
            $ref: '#/components/schemas/Route'
          description: Routes to the service. A route that sets no port forwards to
            `port`.
        node:
          type: string
          description: Node ID or name.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        count:
          type: integer
          minimum: 0
          description: Number of nodes to run the app on. The server chooses them
            by their capacity and the spread setting. Without labels, it chooses among
            all nodes.
        spread:
          type: string
          description: Label key, such as zone. The chosen nodes are spread across
            the values of this label. Requires count.
        file_conflicts:
          $ref: '#/components/schemas/ConflictPolicy'
          description: 'How to resolve a mounted file that changed both in the upload
            and on the node. Default: a conflict fails the deploy.'
        no_cache:
          type: boolean
          description: Build every image again without cached layers, for this deploy
            only.
      additionalProperties: false
    DeployAppResponse:
      description: DeployAppResponse is the new revision and its rollout.
      type: object
      required:
        - items
      properties:
        build:
          $ref: '#/components/schemas/Build'
          description: The build that precedes the revision, if the deploy fetches,
            builds or mirrors anything. Until it succeeds, rollout and revision are
            omitted.
        rollout:
          $ref: '#/components/schemas/Rollout'
        revision:
          type: integer
          format: int64
        items:
          type: array
          items:
            $ref: '#/components/schemas/Deployment'
          description: Up to 50 of the deployments created so far, failures first.
        restored_revision:
          type: integer
          format: int64
          description: Revision that a rollback restored.
        warnings:
          type: array
          items:
            type: string
          description: Ignored Compose keys and other notices.
    DeployMarker:
      description: DeployMarker is the time at which the deploy of a revision began.
      type: object
      required:
        - revision
        - at
      properties:
        revision:
          type: integer
          format: int64
        at:
          type: string
          format: date-time
    DeployPayload:
      description: DeployPayload is the payload of a deploy command.
      type: object
      required:
        - deployment_id
        - app_id
        - app
        - revision
        - spec
      properties:
        deployment_id:
          type: string
        app_id:
          type: string
        app:
          type: string
          description: App name.
        revision:
          type: integer
          format: int64
        spec:
          $ref: '#/components/schemas/AppSpec'
          description: Redacted spec if revision_sha256 is set, and otherwise the
            complete spec.
        revision_sha256:
          type: string
          description: SHA-256 of the revision field of CommandSecrets, in lowercase
            hex.
        host_access:
          type: boolean
          description: Whether the complete spec needs host access, and therefore
            tier 3.
        images:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/NodeImage'
          description: Resolved images, by service name. The node resolves the images
            of the other services itself. If an entry has an ID, the node must use
            exactly that image.
        exact_images:
          type: boolean
          description: Forbids falling back to a cached image when a pull fails, for
            the services listed in `images`.
        keep_stopped:
          type: boolean
          description: Leaves services that an operator has stopped in that state.
        require_volumes:
          type: boolean
          description: Fails the deploy instead of replacing a lost volume with an
            empty one.
        file_conflicts:
          $ref: '#/components/schemas/ConflictPolicy'
          description: 'How to resolve a mounted file that changed both in the upload
            and on the node. Default: a conflict fails the deploy.'
        node_values:
          type: object
          additionalProperties:
            type: string
          description: This node's value for each source (name, id or labels.KEY)
            that a service's node_env refers to.
    DeployResult:
      description: DeployResult is the output of a successful deploy command.
      type: object
      required:
        - instances
      properties:
        instances:
          type: array
          items:
            $ref: '#/components/schemas/Instance'
        images:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/NodeImage'
          description: Image used for each service, by service name.
        warnings:
          type: array
          items:
            type: string
          description: Notices, such as the use of a cached image.
    Deployment:
      description: Deployment is one revision of an app on one node.
      type: object
      required:
        - id
        - app_id
        - app
        - node_id
        - node
        - revision
        - state
        - command_id
        - created_at
        - updated_at
      properties:
        id:
          type: string
        app_id:
          type: string
        app:
          type: string
          description: App name.
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        revision:
          type: integer
          format: int64
        state:
          $ref: '#/components/schemas/DeploymentState'
        message:
          type: string
          description: Human-readable explanation of the state.
        node_offline_since:
          type: string
          format: date-time
          description: Last heartbeat of the node, if it is offline. The state and
            instances are then the last ones reported.
        command_id:
          type: string
          description: ID of the deploy command. Empty if the deployment was found
            on the node and adopted with AdoptOrphan.
        instances:
          type: array
          items:
            $ref: '#/components/schemas/Instance'
        images:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/NodeImage'
          description: Image that the node uses for each service, by service name.
        warnings:
          type: array
          items:
            type: string
          description: Notices from the node, such as the use of a cached image.
        secrets:
          type: object
          additionalProperties:
            type: integer
            format: int64
          description: Version of each secret set, by set name.
        created_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
    DeploymentPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Deployment'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    DeploymentReport:
      description: DeploymentReport is the observed state of one deployment.
      type: object
      required:
        - deployment_id
        - state
      properties:
        deployment_id:
          type: string
        state:
          $ref: '#/components/schemas/DeploymentState'
          description: One of running, degraded, stopped, removed, unknown (the runtime
            is unavailable), starting (the message describes the progress of a deploy)
            or failed (the deploy did not succeed).
        message:
          type: string
          maxLength: 4096
          description: Human-readable explanation of the state.
        instances:
          type: array
          items:
            $ref: '#/components/schemas/Instance'
          description: Instance details, at most 64 KiB. If omitted, the previous
            details are retained.
    DeploymentState:
      description: |-
        DeploymentState is the lifecycle state of a deployment.

        * `waiting`: The deploy command has not been acked.
        * `starting`: The deploy command was acked and has no result yet.
        * `running`: Every instance is ready, completed or stopped on request.
        * `degraded`: The deploy succeeded, but at least one instance is now unhealthy or down.
        * `stopped`: An operator stopped every service.
        * `failed`: The command failed, was rejected, expired or was canceled, or the node left the fleet.
        * `replaced`: A newer revision replaced this one.
        * `removed`: The app was removed from the node.
        * `unknown`: The state cannot be determined, for example because the command was lost or the node was revoked.
      type: string
      enum:
        - waiting
        - starting
        - running
        - degraded
        - stopped
        - failed
        - replaced
        - removed
        - unknown
    Device:
      description: Device exposes a host device to a container.
      type: object
      required:
        - source
      properties:
        source:
          type: string
        target:
          type: string
        permissions:
          type: string
          description: 'Any of r, w and m. Default: rwm.'
    DeviceRequest:
      description: DeviceRequest requests devices, such as GPUs, from a driver.
      type: object
      properties:
        driver:
          type: string
        count:
          type: integer
          description: Number of devices, or -1 for all.
        device_ids:
          type: array
          items:
            type: string
        capabilities:
          type: array
          items:
            type: string
        options:
          type: object
          additionalProperties:
            type: string
    Diagnosis:
      description: Diagnosis is the result of a node's diagnostic checks. It is limited
        to 64 KiB of JSON.
      type: object
      required:
        - taken_at
        - server
        - findings
      properties:
        taken_at:
          type: string
          format: date-time
        server:
          type: string
          description: URL of the server that was tested.
        findings:
          type: array
          items:
            $ref: '#/components/schemas/Finding'
          maxItems: 50
          description: Check results, ordered by the stages of establishing a connection.
    DiagnosticsPayload:
      description: DiagnosticsPayload is the payload of a diagnostics command.
      type: object
      properties:
        stream_duration_s:
          type: integer
          minimum: 0
          maximum: 60
          description: 'Seconds to hold the test stream open. Default: 20.'
    Difference:
      description: |-
        Difference is the planned action for something on a node, usually an app, that is not in its desired state. It is a row of "beckon fleet diff", not a diff between two revisions.

        If the app field is empty, the difference concerns a database, the agent's version, the mesh, the resources collected from a Kubernetes cluster or, if none of these, the node's ingress settings.
      type: object
      required:
        - node_id
        - node
        - app
        - action
      properties:
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        app:
          type: string
          description: App name. It is empty if the entry is about a database.
        database:
          type: string
          description: Name of a managed database, such as one that blocks a drain.
        action:
          $ref: '#/components/schemas/PlacementAction'
        reason:
          type: string
        desired_revision:
          type: integer
          format: int64
          description: Revision that the node should have, if any.
        actual_revision:
          type: integer
          format: int64
          description: Revision that the node has, if any.
        desired_agent_version:
          type: string
          description: Version that an upgrade will move the agent to, and the version
            that it runs.
        actual_agent_version:
          type: string
        mesh:
          type: boolean
          description: Whether the node's mesh settings, address or peers differ from
            the desired state.
        scope:
          $ref: '#/components/schemas/InventoryScope'
          description: Which resources will be collected from a Kubernetes cluster
            once the fleet is resumed. Every active cluster is listed while the fleet
            is paused, because a restore may have widened its scope.
    DifferencePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Difference'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    Download:
      description: Download identifies an encrypted file for a node to fetch. Its
        key is in CommandSecrets.FileKeys, under the transfer ID.
      type: object
      required:
        - transfer_id
        - sha256
        - size_bytes
      properties:
        transfer_id:
          type: string
        sha256:
          type: string
          description: SHA-256 of the ciphertext, in lowercase hex.
        size_bytes:
          type: integer
          format: int64
          description: Size of the ciphertext.
    DuplicateAgent:
      description: DuplicateAgent describes a second agent using a node's identity,
        typically after a state directory or machine was cloned. It receives no commands,
        and its reports are rejected. See PROTOCOL.md, "Agent sessions".
      type: object
      required:
        - since
        - last_seen_at
      properties:
        since:
          type: string
          format: date-time
          description: Time at which the duplicate was confirmed.
        last_seen_at:
          type: string
          format: date-time
          description: Time of the duplicate's last request.
        address:
          type: string
          description: Address of the duplicate as seen by the server.
    EmptyResult:
      description: EmptyResult is an empty JSON object.
      type: object
    Envelope:
      description: Envelope is a JSON document signed by the server. Every message
        that changes a node's state is sent in one. See PROTOCOL.md, "Envelopes".
      type: object
      required:
        - data
        - seq
        - signature
        - key
      properties:
        data:
          type: string
          description: The signed document. It is embedded as a string so that its
            exact bytes survive re-encoding of the envelope; `jq -j .data` extracts
            them.
        seq:
          type: integer
          format: int64
          description: Positive sequence number that increases per node and document
            type.
        signature:
          type: string
          contentEncoding: base64
          description: Ed25519 signature, 64 bytes.
        key:
          type: string
          description: ID of the signing key.
    Error:
      description: Error is the RFC 9457 problem document returned with every error
        response. See PROTOCOL.md, "Errors".
      type: object
      required:
        - type
        - title
        - status
        - detail
        - code
      properties:
        type:
          type: string
          description: Relative URL of a page that explains the code.
        title:
          type: string
          description: HTTP status text.
        status:
          type: integer
          description: HTTP status code.
        detail:
          type: string
          description: Human-readable explanation and remedy.
        code:
          $ref: '#/components/schemas/Code'
        action:
          $ref: '#/components/schemas/Action'
          description: How an agent should react.
        instance:
          type: string
          description: Request ID, as a urn:uuid URI.
        error:
          type: string
          description: Copy of the error's `detail` field, under a name that every
            agent version reads.
        agent_version:
          type: string
        agent_protocol:
          type: integer
        supported_min:
          type: integer
          description: Lowest protocol version that the server supports.
        supported_max:
          type: integer
          description: Highest protocol version that the server supports.
        upgrade:
          type: string
          description: 'Component to upgrade: "agent" or "control-plane".'
        workloads:
          type: array
          items:
            type: string
          description: IDs of the blocking deployments. Set only for workloads_running.
        revoked:
          $ref: '#/components/schemas/Envelope'
          description: Signed proof of revocation. Set only for node_revoked.
    Event:
      description: Event records a change in the fleet. It is stored atomically with
        the change and retained for 90 days by default.
      type: object
      required:
        - id
        - at
        - kind
      properties:
        id:
          type: string
          description: Time-ordered ID.
        at:
          type: string
          format: date-time
        kind:
          $ref: '#/components/schemas/EventKind'
          description: Event type, such as node_joined, command_acked or deployment_running.
            Types reported by agents have the prefix `agent_`. New types may be added.
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        app_id:
          type: string
        app:
          type: string
          description: App name.
        subject:
          type: string
          description: ID of the affected resource, such as a command or deployment.
        message:
          type: string
    EventKind:
      description: EventKind is the type of an event.
      anyOf:
        - description: Recorded by the server.
          type: string
          enum:
            - ca_staged
            - ca_finished
            - settings_stored
            - server_restored
            - server_offline
            - leader_changed
            - operator_token_created
            - operator_token_replaced
            - operator_token_revoked
            - session_started
            - session_ended
            - join_token_created
            - join_token_replaced
            - machine_already_enrolled
            - node_joined
            - node_join_retried
            - node_approved
            - node_approval_failed
            - node_online
            - node_offline
            - node_revoked
            - node_left
            - node_signing_changed
            - node_state_reverted
            - node_renamed
            - node_relabeled
            - node_availability_changed
            - node_deleted
            - duplicate_identity
            - duplicate_identity_resolved
            - app_stored
            - app_removed
            - app_rolled_back
            - file_stored
            - file_removed
            - release_binary_added
            - release_binary_lost
            - release_removed
            - image_pushed
            - image_removed
            - images_pruned
            - deployment_waiting
            - deployment_starting
            - deployment_running
            - deployment_stopped
            - deployment_failed
            - deployment_replaced
            - deployment_removed
            - deployment_unknown
            - deployment_degraded
            - volume_removed
            - rollout_started
            - rollout_paused
            - rollout_resumed
            - rollout_completed
            - rollout_failed
            - rollout_rolled_back
            - rollout_canceled
            - rollout_superseded
            - upgrade_requested
            - upgrade_withdrawn
            - upgrade_succeeded
            - upgrade_failed
            - upgrade_rolled_back
            - placement_add
            - placement_update
            - placement_move
            - placement_remove
            - fleet_resumed
            - build_created
            - build_succeeded
            - build_failed
            - build_canceled
            - builder_configured
            - operation_started
            - operation_succeeded
            - operation_failed
            - operation_unknown
            - database_running
            - database_stopped
            - database_storage_full
            - database_writable
            - database_adopted
            - database_unmanaged
            - database_password_stale
            - database_lost
            - database_removed
            - database_purged
            - orphan_found
            - orphan_removed
            - orphan_adopted
            - secret_stored
            - secret_removed
            - secret_read_denied
            - secrets_rekeyed
            - access_granted
            - access_revoked
            - access_used
            - backup_created
            - backup_failed
            - backup_copied
            - backup_copy_failed
            - backup_verified
            - backup_verification_failed
            - backup_recovered
            - backup_deleted
            - backup_schedule_set
            - backup_schedule_deleted
            - transfer_uploaded
            - transfer_downloaded
            - file_replaced
            - registry_login_stored
            - registry_login_removed
            - git_credential_stored
            - git_credential_removed
            - webhook_stored
            - webhook_removed
            - ingress_configured
            - route_failed
            - mesh_configured
            - mesh_range_changed
            - mesh_failed
            - mesh_peers_unreachable
            - mesh_peers_recovered
            - inventory_synced
            - inventory_scope_changed
            - collector_failed
            - collector_recovered
            - certificate_stored
            - certificate_removed
            - certificate_issued
            - certificate_failed
            - alert_firing
            - alert_resolved
            - alert_rule_changed
            - alert_channel_stored
            - alert_channel_removed
            - alert_channel_tested
            - batch_created
            - batch_node_skipped
            - batch_running
            - batch_paused
            - batch_done
            - batch_canceled
            - command_late_result
            - result_for_unknown_command
            - command_queued
            - command_delivered
            - command_acked
            - command_succeeded
            - command_failed
            - command_rejected
            - command_superseded
            - command_expired
            - command_canceled
            - command_lost
            - command_abandoned
        - description: Reported by an agent.
          type: string
          pattern: ^agent_
    EventPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Event'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    ExportDatabaseRequest:
      description: ExportDatabaseRequest holds the parameters of ExportDatabase.
      type: object
      properties:
        backup:
          type: string
          description: 'Backup ID or `latest`. Default: take a new manual backup.'
      additionalProperties: false
    FailureAction:
      description: |-
        FailureAction is what a rollout does when it reaches its failure limit.

        * `pause`: wait for an operator
        * `rollback`: return updated nodes to the last completed revision
      type: string
      enum:
        - pause
        - rollback
    FailureGroup:
      description: FailureGroup is a set of nodes that failed for the same reason.
      type: object
      required:
        - cause
        - count
        - nodes
      properties:
        cause:
          type: string
        count:
          type: integer
        nodes:
          type: array
          items:
            type: string
          description: Names of up to 5 of the nodes.
    File:
      description: File is an uploaded archive. Files are immutable.
      type: object
      required:
        - id
        - sha256
        - size_bytes
        - created_at
      properties:
        id:
          type: string
        sha256:
          type: string
          description: SHA-256 of the content, in lowercase hex.
        size_bytes:
          type: integer
          format: int64
        encrypted:
          type: boolean
          description: Whether the file is stored and served encrypted with age. If
            so, sha256 and size_bytes describe the ciphertext.
        created_at:
          type: string
          format: date-time
    FilePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/File'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    FileSource:
      description: FileSource is an uploaded file or directory. If every mount of
        it is read-only, each revision has its own immutable copy. Otherwise it persists
        on the node, and each deploy merges the uploaded changes into it.
      type: object
      properties:
        archive:
          $ref: '#/components/schemas/Archive'
          description: 'Contents of the directory. Default: an empty directory.'
        single_file:
          type: boolean
          description: 'The source is a regular file: the only entry of the archive.'
    Finding:
      description: Finding is the result of one diagnostic check.
      type: object
      required:
        - check
        - status
        - message
      properties:
        check:
          type: string
          minLength: 1
          maxLength: 40
          description: Name of the check, such as dns.
        status:
          $ref: '#/components/schemas/FindingStatus'
        message:
          type: string
          maxLength: 4096
        advice:
          type: string
          maxLength: 4096
          description: Suggested remedy.
    FindingStatus:
      description: |-
        FindingStatus is the severity of a finding.

        * `warning`: working, but degraded
      type: string
      enum:
        - ok
        - warning
        - failure
    FinishCARequest:
      description: FinishCARequest holds the options for completing a CA rotation.
      type: object
      properties:
        force:
          type: boolean
          description: Lock out nodes that do not trust the new CA. They are listed
            in the response's pending_nodes and must rejoin.
      additionalProperties: false
    Fleet:
      description: Fleet reports whether the server may change nodes automatically.
        After a restore from a backup, the server's desired state may be stale, so
        automatic changes are paused until an operator resumes them.
      type: object
      required:
        - paused
      properties:
        paused:
          type: boolean
          description: Whether rollouts, placement, ingress and mesh changes, and
            garbage collection are paused.
        paused_at:
          type: string
          format: date-time
        unreported_nodes:
          type: integer
          description: Number of active nodes that have not reported their apps since
            the restore.
    GitCommit:
      description: GitCommit is the commit that a GitSource referred to when it was
        fetched.
      type: object
      required:
        - url
        - hash
      properties:
        url:
          type: string
        ref:
          type: string
          description: Full name of the branch or tag, such as refs/heads/main. Omitted
            if the source names a commit.
        hash:
          type: string
        subject:
          type: string
          description: First line of the commit message.
    GitCredential:
      description: GitCredential is a stored credential for git repositories, without
        its secret.
      type: object
      required:
        - url
        - updated_at
      properties:
        url:
          type: string
          description: The repository, or the host or group of repositories, that
            the credential is used for.
        username:
          type: string
        public_key:
          type: string
          description: SSH public key, in authorized_keys format.
        host_key_fingerprints:
          type: array
          items:
            type: string
          description: SHA-256 fingerprints of the trusted SSH host keys.
        apps:
          type: array
          items:
            type: string
          description: 'Names of the apps that may use it. Default: all apps.'
        updated_at:
          type: string
          format: date-time
    GitCredentialPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/GitCredential'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    GitSource:
      description: GitSource is a directory in a git repository. The server fetches
        it, so nodes need neither access to the repository nor its credentials.
      type: object
      required:
        - url
      properties:
        url:
          type: string
          minLength: 1
          maxLength: 1024
          description: An https, http or ssh URL, or USER@HOST:PATH. It must not contain
            a password or token; store those with PutGitCredential.
        ref:
          type: string
          maxLength: 255
          description: 'Branch, tag or full commit hash. Default: the repository''s
            default branch.'
        dir:
          type: string
          description: 'Subdirectory. Default: the root of the repository.'
    Grant:
      description: Grant is a time-limited authorization for an SSH key to log in
        to nodes as a local user.
      type: object
      required:
        - id
        - user
        - key
        - fingerprint
        - state
        - created_at
        - expires_at
        - assigned_nodes
        - assigned_count
      properties:
        id:
          type: string
        user:
          type: string
        key:
          type: string
          description: Public key in OpenSSH format ("type base64").
        fingerprint:
          type: string
          description: SHA256 fingerprint, as printed by ssh-keygen -l.
        comment:
          type: string
          description: Comment from the public key, which usually identifies its owner.
        nodes:
          type: array
          items:
            type: string
          maxItems: 200
          description: Node IDs or names; responses use names. Names are resolved
            when the selector is stored, so a later node with the same name does not
            match.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        all_nodes:
          type: boolean
          description: Selects all current and future nodes. Cannot be combined with
            nodes or labels.
        options:
          type: array
          items:
            type: string
        state:
          $ref: '#/components/schemas/GrantState'
        created_at:
          type: string
          format: date-time
        expires_at:
          type: string
          format: date-time
          description: Expiry time or, for a revoked grant, revocation time.
        assigned_nodes:
          type: array
          items:
            type: string
          description: Names of up to 20 active nodes that the grant applies to.
        assigned_count:
          type: integer
          description: Total number of assigned nodes.
        last_used_at:
          type: string
          format: date-time
          description: Time of the last reported use, if any.
        last_used_node:
          type: string
          description: Name of the node that reported the last use.
    GrantPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Grant'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    GrantState:
      description: GrantState is the lifecycle state of a grant.
      type: string
      enum:
        - active
        - expired
        - revoked
    GrantUse:
      description: GrantUse records that a node authorized a key for sshd. It does
        not prove that the login succeeded.
      type: object
      required:
        - id
        - at
        - grant_id
        - user
        - fingerprint
        - node_id
        - node
      properties:
        id:
          type: string
        at:
          type: string
          format: date-time
        grant_id:
          type: string
        user:
          type: string
        fingerprint:
          type: string
        comment:
          type: string
        node_id:
          type: string
        node:
          type: string
          description: Node name.
    GrantUsePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/GrantUse'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    Health:
      description: Health describes a node's current ability to run workloads. A report
        expires after six heartbeat intervals or 60 seconds, whichever is longer.
        See PROTOCOL.md, "Health".
      type: object
      properties:
        runtimes:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/RuntimeHealth'
          description: Health of up to 8 runtimes, by runtime name.
        features:
          type: array
          items:
            type: string
          description: Optional features that the node currently offers. The server
            retains the first 32 distinct names of 1 to 40 letters, digits, "-" or
            "_".
        state:
          $ref: '#/components/schemas/StateHealth'
          description: health of the agent's state directory
        registry:
          $ref: '#/components/schemas/RegistryHealth'
          description: Access to the fleet's image registry. Omitted if unknown.
        ingress:
          $ref: '#/components/schemas/IngressHealth'
          description: State of the reverse proxy. Omitted unless ingress is enabled.
        mesh:
          $ref: '#/components/schemas/MeshHealth'
          description: State of the WireGuard mesh. Omitted unless the mesh is enabled.
        isolation_error:
          type: string
          description: Why the node does not offer managed databases, for example
            because they are disabled or its network isolation check failed. Truncated
            to 4 KiB.
    HealthCheck:
      description: HealthCheck is a command that the engine runs in the container.
        Omitted fields are inherited from the image.
      type: object
      properties:
        test:
          type: array
          items:
            type: string
          description: CMD or CMD-SHELL followed by the command, or NONE to disable
            the check.
        interval_ms:
          type: integer
          format: int64
        timeout_ms:
          type: integer
          format: int64
        start_period_ms:
          type: integer
          format: int64
        start_interval_ms:
          type: integer
          format: int64
        retries:
          type: integer
    HealthResponse:
      description: HealthResponse is the result of a successful health check.
      type: object
      required:
        - status
      properties:
        status:
          type: string
          description: Always "ok".
    Hello:
      description: Hello is an agent's description of itself and its machine. It rarely
        changes, so most heartbeats omit it. Strings are truncated to 255 bytes.
      type: object
      properties:
        boot_id:
          type: string
        hostname:
          type: string
        os:
          type: string
        arch:
          type: string
        kernel:
          type: string
        capabilities:
          type: array
          items:
            type: string
          description: Protocol extensions that the agent supports, such as config-digest.
            The server retains the first 32 distinct names of 1 to 40 letters, digits,
            "-" or "_".
        tier:
          type: integer
          description: 'Highest privilege level that the node grants the server, chosen
            when it joined: 0 (read-only) to 3 (full control).'
        installation:
          $ref: '#/components/schemas/Installation'
        runtimes:
          type: object
          additionalProperties:
            type: string
          description: Versions of up to 8 available runtimes, by runtime name.
        kubernetes:
          $ref: '#/components/schemas/KubernetesInfo'
          description: Set by the agent of a Kubernetes cluster, whose `tier` is the
            highest access tier that its Helm release allows.
    Identity:
      description: Identity describes an authenticated operator.
      type: object
      required:
        - name
        - scope
        - method
      properties:
        name:
          type: string
          description: Name of the operator token or OpenID Connect user, as it appears
            in the audit log.
        scope:
          $ref: '#/components/schemas/Scope'
        apps:
          type: array
          items:
            type: string
          description: Names of the apps that the caller is limited to. Omitted if
            there is no limit.
        method:
          type: string
          description: '"bearer" for an operator token. For a console session, how
            it started: "token", "link" or "oidc".'
        expires_at:
          type: string
          format: date-time
          description: Expiry of the token or session. Omitted if it does not expire.
    Image:
      description: Image is a manifest or a multi-platform index in the built-in registry.
      type: object
      required:
        - repository
        - digest
        - size_bytes
        - pushed_at
      properties:
        repository:
          type: string
        digest:
          type: string
          description: Manifest digest, as sha256:HEX.
        tags:
          type: array
          items:
            type: string
        platforms:
          type: array
          items:
            type: string
          description: Platforms, such as linux/amd64.
        size_bytes:
          type: integer
          format: int64
          description: Compressed size of all layers. Images may share layers.
        used_by:
          type: array
          items:
            type: string
          description: Revisions and builds that retain the image, such as "shop revision
            4".
        pushed_at:
          type: string
          format: date-time
    ImagePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Image'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    ImportDatabaseRequest:
      description: ImportDatabaseRequest names a dump by either transfer_id or url.
      type: object
      properties:
        transfer_id:
          type: string
          description: ID of a complete upload, which is deleted when the import ends.
        url:
          type: string
          description: HTTP or HTTPS URL for the node to download. It is treated as
            a secret.
        mode:
          $ref: '#/components/schemas/ImportMode'
          description: 'What to do with existing data. Default: `empty`, which fails
            unless the database is empty. The mode `replace` takes a safety backup
            first.'
      additionalProperties: false
    ImportMode:
      description: |-
        ImportMode determines what an import does with existing data.

        * `empty`: Fail unless the database is empty.
        * `replace`: Replace all existing data.
      type: string
      enum:
        - empty
        - replace
    ImportSummary:
      description: ImportSummary describes the dump that an import read.
      type: object
      properties:
        format:
          type: string
          description: One of plain, custom or tar, followed by +gzip if it was compressed.
        read_bytes:
          type: integer
          format: int64
          description: Bytes read, after decompression.
        source_version:
          type: string
          description: PostgreSQL version that the dump came from, such as 15.4.
        skipped_statements:
          type: integer
          description: Number of statements that were left out, such as grants and
            owner changes.
        error_line:
          type: integer
          description: Line of a plain SQL dump at which the import failed.
    IngressHealth:
      description: IngressHealth is the state of a node's proxy.
      type: object
      required:
        - ready
        - reason
      properties:
        ready:
          type: boolean
          description: The proxy is serving the current configuration.
        reason:
          $ref: '#/components/schemas/IngressReason'
        message:
          type: string
          description: Human-readable explanation and remedy. Truncated to 4 KiB.
    IngressReason:
      description: |-
        IngressReason explains an IngressHealth. New values may be added.

        * `Serving`: The proxy has loaded the configuration.
        * `Starting`: The proxy is being downloaded or started.
        * `PortInUse`: Another program is using a listen address.
        * `CaddyTooOld`: The caddy binary is too old, and the image could not be used instead.
        * `CaddyUnavailable`: Caddy is not installed, failed to start or does not respond.
        * `ConfigRejected`: Caddy rejected the configuration and keeps serving the previous one.
        * `TierTooLow`: The node does not grant the server the highest privilege level (tier 3).
      type: string
      enum:
        - Serving
        - Starting
        - PortInUse
        - CaddyTooOld
        - CaddyUnavailable
        - ConfigRejected
        - TierTooLow
    IngressSettings:
      description: IngressSettings configures the reverse proxy on a node.
      type: object
      required:
        - enabled
      properties:
        enabled:
          type: boolean
          description: Whether the node runs the proxy and serves the routes of its
            apps.
        http_address:
          type: string
          description: 'Listen address for HTTP, as IP:PORT. Default: :80.'
        https_address:
          type: string
          description: 'Listen address for HTTPS, as IP:PORT. Default: :443.'
        retry_timeout_s:
          type: integer
          minimum: 0
          maximum: 300
          description: 'Seconds that a request waits for a service with no ready instance
            before it fails with 503. Default: 30.'
        trusted_proxies:
          type: array
          items:
            type: string
          description: CIDRs of up to 100 load balancers whose X-Forwarded-* headers
            are passed on.
        acme_email:
          type: string
          description: Contact address for the ACME account.
        acme_directory:
          type: string
          description: 'HTTPS URL of the ACME directory. Default: Let''s Encrypt.'
        acme_roots:
          type: string
          description: 'PEM certificates with which to verify the ACME server. Default:
            the system''s.'
        image:
          type: string
          description: 'Caddy image to run if the node has no recent caddy binary.
            Default: a pinned version of the official image.'
    InlineFile:
      description: InlineFile is the content of a Compose config or secret.
      type: object
      properties:
        content:
          type: string
          contentEncoding: base64
        keep_existing:
          type: boolean
          description: Use the content that the app already has under this key.
    Installation:
      description: Installation describes how the agent was installed.
      type: object
      required:
        - kind
      properties:
        kind:
          type: string
          description: One of systemd, container, helm or manual.
        upgrades_disabled:
          type: string
          description: Why the agent refuses remote upgrades, and how to upgrade it
            instead. Omitted if it accepts them.
    Instance:
      description: 'Instance is one replica of a service: a container or a process.'
      type: object
      required:
        - service
        - replica
        - runtime
        - state
      properties:
        service:
          type: string
        replica:
          type: integer
          description: Replica number, starting at 1.
        id:
          type: string
          description: ID assigned by the runtime. Omitted if the instance does not
            exist.
        name:
          type: string
          description: Name of the instance in the runtime.
        runtime:
          $ref: '#/components/schemas/Runtime'
        state:
          $ref: '#/components/schemas/InstanceState'
        health:
          $ref: '#/components/schemas/InstanceHealth'
          description: Combined result of the health check and readiness probe, if
            there are any.
        message:
          type: string
          description: Why the instance is not ready.
        ports:
          type: array
          items:
            $ref: '#/components/schemas/Port'
          description: Published ports, including those assigned automatically.
        restarts:
          type: integer
          description: Number of automatic restarts.
        started_at:
          type: string
          format: date-time
        warnings:
          type: array
          items:
            type: string
          description: Notices, such as resource limits that are not enforced.
    InstanceHealth:
      description: |-
        InstanceHealth is the result of an instance's checks.

        * `starting`: no result yet
        * `healthy`: all checks pass
        * `unhealthy`: a check has failed repeatedly
      type: string
      enum:
        - starting
        - healthy
        - unhealthy
    InstanceMetrics:
      description: InstanceMetrics is the resource usage of one instance.
      type: object
      required:
        - deployment_id
      properties:
        deployment_id:
          type: string
        service:
          type: string
          description: Service name.
        replica:
          type: integer
          description: Replica number, starting at 1.
        name:
          type: string
          description: Name of the instance in the runtime. Truncated to 255 bytes.
        cpu_cores:
          type: number
          format: double
          description: Average number of cores used since the previous sample, such
            as 0.25 or 3.
        mem_bytes:
          type: integer
          format: int64
          description: Memory in use, in bytes, excluding reclaimable page cache.
        mem_limit:
          type: integer
          format: int64
          description: Memory limit in bytes. Omitted if none is enforced.
        restarts:
          type: integer
          description: Number of automatic restarts since the instance was created.
        started_at:
          type: string
          format: date-time
          description: Time of the most recent start.
    InstanceState:
      description: |-
        InstanceState is the lifecycle state of an instance.

        * `pending`: not yet created or started
        * `running`: running, though not necessarily healthy
        * `restarting`: crashed recently and is being restarted
        * `stopped`: stopped by an operator
        * `completed`: exited with code 0 and will not be restarted
        * `failed`: cannot start, or crashed and will not be restarted
      type: string
      enum:
        - pending
        - running
        - restarting
        - stopped
        - completed
        - failed
    InventoryScope:
      description: InventoryScope determines which resources of a cluster are collected.
      type: object
      required:
        - tier
      properties:
        tier:
          type: integer
          description: 'Access tier: 0 (identity only), 1 (adds nodes, storage classes
            and ingress classes) or 2 (adds namespaces and the resources in them).'
        paused_collectors:
          type: array
          items:
            $ref: '#/components/schemas/Collector'
          description: Collectors that do not run, sorted.
        excluded_namespaces:
          type: array
          items:
            type: string
          description: Namespaces that are omitted along with their resources, sorted.
    InventoryState:
      description: |-
        InventoryState indicates whether an inventory reflects its cluster.

        * `pending`: No snapshot has been committed yet.
        * `current`: The agent is online, its collectors are running and the server is in sync.
        * `stale`: The inventory may be out of date. The reason explains why.
      type: string
      enum:
        - pending
        - current
        - stale
    InventorySummary:
      description: InventorySummary describes the inventory that the server stores
        for a cluster.
      type: object
      required:
        - state
        - deltas
        - counts
        - collectors
      properties:
        state:
          $ref: '#/components/schemas/InventoryState'
        reason:
          type: string
          description: Why the inventory is not current.
        snapshot_at:
          type: string
          format: date-time
          description: Time at which the server committed the snapshot (a full copy
            of the inventory) that the API currently serves.
        updated_at:
          type: string
          format: date-time
          description: Time of the last snapshot or delta (an incremental update).
        deltas:
          type: integer
          format: int64
          description: Number of deltas applied since the snapshot.
        counts:
          type: object
          propertyNames:
            $ref: '#/components/schemas/KubeKind'
          additionalProperties:
            type: integer
          description: Number of resources, by kind. Kinds without resources are omitted.
        collectors:
          type: array
          items:
            $ref: '#/components/schemas/CollectorStatus'
          description: Status of every collector, ordered by access tier. A collector
            gathers one group of resource kinds, such as workloads.
    JoinToken:
      description: JoinToken is the metadata of a join token, without its secret.
      type: object
      required:
        - id
        - node_id
        - node
        - kind
        - state
        - created_at
        - expires_at
        - auto_approve
      properties:
        id:
          type: string
        node_id:
          type: string
        node:
          type: string
          description: Node name. An unnamed node has a "pending-" placeholder until
            it joins.
        kind:
          $ref: '#/components/schemas/NodeKind'
        state:
          $ref: '#/components/schemas/JoinTokenState'
        created_at:
          type: string
          format: date-time
        expires_at:
          type: string
          format: date-time
        used_at:
          type: string
          format: date-time
        auto_approve:
          type: boolean
          description: Whether the node is activated without operator approval.
    JoinTokenPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/JoinToken'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    JoinTokenState:
      description: JoinTokenState is the lifecycle state of a join token.
      type: string
      enum:
        - unused
        - used
        - expired
        - revoked
    KubeContainer:
      description: KubeContainer describes a container of a pod.
      type: object
      required:
        - name
      properties:
        name:
          type: string
        image:
          type: string
        ready:
          type: boolean
        restarts:
          type: integer
    KubeIngress:
      description: KubeIngress describes an ingress.
      type: object
      properties:
        class:
          type: string
        hosts:
          type: array
          items:
            type: string
        addresses:
          type: array
          items:
            type: string
          description: IP addresses and host names of the load balancer.
        tls:
          type: boolean
          description: The ingress terminates TLS.
    KubeIngressClass:
      description: KubeIngressClass describes an ingress class.
      type: object
      properties:
        controller:
          type: string
        default:
          type: boolean
          description: The class is the cluster's default.
    KubeKind:
      description: KubeKind is the kind of a Kubernetes resource in an inventory.
      type: string
      enum:
        - Node
        - StorageClass
        - IngressClass
        - Namespace
        - Deployment
        - StatefulSet
        - DaemonSet
        - Job
        - CronJob
        - Pod
        - Service
        - Ingress
        - PersistentVolumeClaim
    KubeNode:
      description: KubeNode describes a Kubernetes node.
      type: object
      properties:
        roles:
          type: array
          items:
            type: string
          description: From the node-role.kubernetes.io labels, such as control-plane.
        kubelet_version:
          type: string
        os_image:
          type: string
        arch:
          type: string
        container_runtime:
          type: string
        internal_ip:
          type: string
        cpu_millis:
          type: integer
          format: int64
          description: CPU capacity in thousandths of a core.
        mem_bytes:
          type: integer
          format: int64
          description: Memory capacity in bytes.
        unschedulable:
          type: boolean
          description: The node is cordoned.
    KubePod:
      description: KubePod describes a pod.
      type: object
      properties:
        node:
          type: string
          description: Name of the Kubernetes node that runs the pod.
        ip:
          type: string
        containers:
          type: array
          items:
            $ref: '#/components/schemas/KubeContainer'
    KubeResource:
      description: 'KubeResource summarizes a Kubernetes object. Only these fields
        are sent from the cluster to the server: there are no annotations, environment
        variables, commands, arguments or free-form messages. At most one of the kind-specific
        fields is set.'
      type: object
      required:
        - kind
        - name
      properties:
        kind:
          $ref: '#/components/schemas/KubeKind'
        namespace:
          type: string
          description: Omitted for cluster-scoped kinds.
        name:
          type: string
        uid:
          type: string
        created_at:
          type: string
          format: date-time
        labels:
          type: object
          additionalProperties:
            type: string
        owner:
          type: string
          description: The object's controller, such as ReplicaSet/web-5d9c7.
        status:
          type: string
          description: Short status as kubectl shows it, such as Running, CrashLoopBackOff,
            NotReady or Bound. Omitted for kinds that have none.
        truncated:
          type: boolean
          description: Labels or list entries were omitted because the resource is
            too large.
        node:
          $ref: '#/components/schemas/KubeNode'
        storage_class:
          $ref: '#/components/schemas/KubeStorageClass'
        ingress_class:
          $ref: '#/components/schemas/KubeIngressClass'
        workload:
          $ref: '#/components/schemas/KubeWorkload'
          description: Set for deployments, stateful sets, daemon sets, jobs and cron
            jobs.
        pod:
          $ref: '#/components/schemas/KubePod'
        service:
          $ref: '#/components/schemas/KubeService'
        ingress:
          $ref: '#/components/schemas/KubeIngress'
        volume_claim:
          $ref: '#/components/schemas/KubeVolumeClaim'
    KubeResourcePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/KubeResource'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    KubeService:
      description: KubeService describes a service.
      type: object
      properties:
        type:
          type: string
          description: One of ClusterIP, NodePort, LoadBalancer or ExternalName.
        cluster_ip:
          type: string
        external_addresses:
          type: array
          items:
            type: string
          description: External IP addresses and host names.
        ports:
          type: array
          items:
            type: string
          description: Ports as kubectl shows them, such as 80/TCP or 80:30080/TCP.
    KubeStorageClass:
      description: KubeStorageClass describes a storage class. Its parameters are
        not collected.
      type: object
      properties:
        provisioner:
          type: string
        reclaim_policy:
          type: string
        volume_binding_mode:
          type: string
        default:
          type: boolean
          description: The class is the cluster's default.
    KubeVolumeClaim:
      description: KubeVolumeClaim describes a persistent volume claim.
      type: object
      properties:
        storage_class:
          type: string
        access_modes:
          type: array
          items:
            type: string
        size_bytes:
          type: integer
          format: int64
          description: Capacity of the bound volume, or else the requested size, in
            bytes.
    KubeWorkload:
      description: KubeWorkload describes a controller of pods.
      type: object
      required:
        - desired
        - ready
      properties:
        desired:
          type: integer
          description: Desired number of pods, or of completions for a job. Zero for
            a cron job.
        ready:
          type: integer
          description: Number of ready pods, or of completions for a job. Zero for
            a cron job.
        images:
          type: array
          items:
            type: string
          description: Images of the containers in the pod template.
        schedule:
          type: string
          description: Schedule of a cron job.
    KubernetesInfo:
      description: KubernetesInfo describes a cluster and the installation of its
        agent. Strings are truncated to 255 bytes.
      type: object
      properties:
        uid:
          type: string
          description: UID of the kube-system namespace, which identifies the cluster.
        version:
          type: string
          description: Version of the API server, such as v1.35.2.
        namespace:
          type: string
          description: Namespace of the Helm release.
        release:
          type: string
          description: Name of the Helm release.
    KubernetesInstall:
      description: KubernetesInstall holds the values for the Helm command that installs
        the agent.
      type: object
      properties:
        tier:
          type: integer
          minimum: 0
          maximum: 2
          description: 'Access tier: 0 (identity only), 1 (adds nodes, storage classes
            and ingress classes) or 2 (adds namespaces and the resources in them).
            The server enforces it even if the command is edited. Default: that of
            the cluster being replaced, or else 2.'
        namespace:
          type: string
          maxLength: 63
          description: 'Namespace of the Helm release. Default: that of the cluster
            being replaced, or else beckon.'
        release:
          type: string
          maxLength: 53
          description: 'Name of the Helm release. Default: that of the cluster being
            replaced, or else beckon-kube-agent.'
    Labels:
      description: Labels are up to 32 key-value pairs used to select nodes. A key
        is 1 to 63 letters, digits, "-", "_", "." or "/". A value is at most 63 bytes
        and must not contain ",", "=", NUL or line breaks.
      type: object
      additionalProperties:
        type: string
    LocalBackup:
      description: LocalBackup describes a complete backup file on a node.
      type: object
      required:
        - backup_id
        - subject
        - size_bytes
        - sha256
        - created_at
        - duration_ms
      properties:
        backup_id:
          type: string
        subject:
          $ref: '#/components/schemas/Subject'
          description: What was backed up. Its node_id and node fields are omitted.
        version:
          type: integer
          description: PostgreSQL major version of a database backup.
        size_bytes:
          type: integer
          format: int64
        sha256:
          type: string
          description: SHA-256 of the file, in lowercase hex.
        created_at:
          type: string
          format: date-time
        duration_ms:
          type: integer
          format: int64
    LogLevel:
      description: LogLevel is the minimum severity that the agent logs.
      type: string
      enum:
        - debug
        - info
        - warn
        - error
    Logging:
      description: Logging selects a container's log driver.
      type: object
      properties:
        driver:
          type: string
        options:
          type: object
          additionalProperties:
            type: string
    Mesh:
      description: Mesh summarizes the WireGuard mesh.
      type: object
      required:
        - cidr
        - nodes
        - ready_nodes
        - gateways
        - tunnels
        - connected_tunnels
        - unreachable_tunnels
        - pending_nodes
      properties:
        cidr:
          type: string
          description: Range from which nodes get their addresses.
        nodes:
          type: integer
          description: Number of nodes that have the mesh enabled, including gateways.
        ready_nodes:
          type: integer
          description: Number of those nodes that are online and ready.
        gateways:
          type: integer
          description: Number of gateways.
        tunnels:
          type: integer
          description: Number of pairs of nodes that should have a tunnel.
        connected_tunnels:
          type: integer
          description: Number of those tunnels that are connected.
        unreachable_tunnels:
          type: integer
          description: Number of those tunnels that are unreachable.
        pending_nodes:
          type: integer
          description: Number of nodes that have not confirmed their latest settings
            and peers, and so may still have a peer that was removed.
        paused:
          type: boolean
          description: The server was restored from a backup. Until an operator resumes
            automatic changes with ResumeFleet, mesh changes are stored but not applied,
            except that nodes remove the peers that were revoked or left.
    MeshHealth:
      description: MeshHealth summarizes the state of the mesh on a node. It does
        not affect which nodes are selected to run an app.
      type: object
      required:
        - peers
        - connected
      properties:
        peers:
          type: integer
          description: Number of configured peers.
        connected:
          type: integer
          description: Number of peers with a handshake in the last 3 minutes.
        ready:
          type: boolean
          description: The interface, its firewall rules and the proxy are in place.
        reason:
          $ref: '#/components/schemas/MeshReason'
        message:
          type: string
          description: Human-readable explanation and remedy. Truncated to 4 KiB.
    MeshReason:
      description: |-
        MeshReason explains a MeshHealth. New values may be added.

        * `Configured`: The configuration is applied.
        * `Starting`: The interface or the proxy is being started.
        * `RangeConflict`: The mesh's address range overlaps an IP route of the node, or contains the address of the node's Beckon server, forward proxy or DNS server.
        * `PortInUse`: Another program is using the UDP port.
        * `Unavailable`: The agent cannot create the interface or its firewall rules, for example because it is not root or the system is not Linux.
        * `ProxyUnavailable`: The tunnel is up, but the proxy that receives requests is not.
        * `TierTooLow`: The node does not grant the server the highest privilege level (tier 3).
      type: string
      enum:
        - Configured
        - Starting
        - RangeConflict
        - PortInUse
        - Unavailable
        - ProxyUnavailable
        - TierTooLow
    MeshSettings:
      description: MeshSettings configures a node's membership in the WireGuard mesh.
      type: object
      required:
        - enabled
      properties:
        enabled:
          type: boolean
          description: Whether the node is in the mesh.
        gateway:
          type: boolean
          description: 'Whether the node is a gateway: an ingress node that also serves
            the routes of apps on other nodes. Requires ingress.'
        gateway_labels:
          $ref: '#/components/schemas/Labels'
          description: 'Restricts a gateway to the mesh nodes that have all of these
            labels. Default: it serves every mesh node.'
        endpoint:
          type: string
          description: 'Where peers reach the node over UDP, as HOST or HOST:PORT.
            The port defaults to listen_port. Default: detected automatically for
            a gateway. Other nodes have no endpoint and make only outbound connections.'
        listen_port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'UDP port to listen on. Default: 51820 for a gateway or a node
            with an endpoint, and otherwise any free port.'
        mtu:
          type: integer
          minimum: 0
          maximum: 8920
          description: 'MTU of the mesh interface in bytes, at least 576. Default:
            1280, or less if the node''s network requires it.'
    MeshTunnel:
      description: MeshTunnel is the state of the tunnel between a gateway and another
        node. It combines the reports of both.
      type: object
      required:
        - gateway
        - node
        - state
      properties:
        gateway:
          type: string
          description: Name of the gateway.
        node:
          type: string
          description: Name of the other node, which may also be a gateway.
        state:
          $ref: '#/components/schemas/PeerState'
        reason:
          $ref: '#/components/schemas/PeerReason'
          description: Why the tunnel is unreachable.
        message:
          type: string
          description: Human-readable explanation and remedy.
        endpoint:
          type: string
          description: IP:PORT from which the gateway receives the node's packets,
            if known.
        since:
          type: string
          format: date-time
          description: When the server first observed the tunnel in this state, if
            known.
    MeshTunnelPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/MeshTunnel'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    MetricSeries:
      description: MetricSeries is the history of one metric of a node, an instance
        or an app.
      type: object
      required:
        - metric
        - values
      properties:
        metric:
          type: string
          description: 'For a node: cpu_pct (0 to 100), mem_used or disk_used (bytes).
            For an instance: cpu_cores or mem_bytes. For an app, see GetAppTraffic.'
        node:
          type: string
          description: Node name. Omitted for an app's traffic, as are service and
            replica.
        app:
          type: string
          description: App name. Omitted for a node's own series, as are service and
            replica.
        service:
          type: string
        replica:
          type: integer
          description: Replica number, starting at 1.
        values:
          type: array
          items:
            type:
              - number
              - "null"
          description: Average of each step, oldest first, or null if the step has
            no data.
    MetricsHistory:
      description: MetricsHistory is a set of time series with the same start, step
        and length.
      type: object
      required:
        - start
        - step_s
        - series
      properties:
        start:
          type: string
          format: date-time
          description: Start of the first step.
        step_s:
          type: integer
          description: Seconds per value.
        series:
          type: array
          items:
            $ref: '#/components/schemas/MetricSeries'
        omitted:
          type: integer
          description: Number of nodes whose instances are partly or entirely left
            out because a response covers at most 20 instances. Filter by node or
            service to see them.
        deploys:
          type: array
          items:
            $ref: '#/components/schemas/DeployMarker'
          description: For an app's traffic, the retained revisions that were created
            in the range, oldest first.
    Mount:
      description: Mount attaches storage to a container.
      type: object
      required:
        - type
        - target
      properties:
        type:
          $ref: '#/components/schemas/MountType'
        source:
          type: string
        target:
          type: string
          description: Absolute path in the container.
        read_only:
          type: boolean
        no_copy:
          type: boolean
          description: Do not populate an empty volume from the image.
        subpath:
          type: string
          description: Directory of the volume to mount. Requires Docker Engine 26.
        create_host_path:
          type: boolean
          description: Create a missing bind source as a directory.
        propagation:
          type: string
          description: Bind propagation, such as rslave.
        selinux:
          type: string
          description: 'SELinux relabeling of a bind or file mount: z or Z.'
        size_bytes:
          type: integer
          format: int64
          description: Size limit of a tmpfs.
        mode:
          type: integer
          description: 'Permission bits of a config or secret (default: 0444) or of
            a tmpfs.'
        uid:
          type: integer
          description: 'Owner of a config or secret. Default: the agent''s user.'
        gid:
          type: integer
          description: 'Group of a config or secret. Default: the agent''s group.'
    MountType:
      description: |-
        MountType is the kind of storage behind a Mount.

        * `volume`: The source is a key of the spec's `volumes`, or empty for an anonymous volume.
        * `file`: The source is a key of the spec's `files`, or a path inside such a directory.
        * `config`: The source is a key of the spec's `configs`. Always read-only.
        * `secret`: The source is a key of the spec's `secret_files`. Always read-only.
        * `bind`: The source is an absolute path on the node. This counts as host access, which requires the admin scope.
        * `tmpfs`: An in-memory file system, which has no source.
      type: string
      enum:
        - volume
        - file
        - config
        - secret
        - bind
        - tmpfs
    NetworkAttachment:
      description: NetworkAttachment configures a service on one network.
      type: object
      properties:
        aliases:
          type: array
          items:
            type: string
          description: DNS names in addition to the service name.
        ipv4_address:
          type: string
        ipv6_address:
          type: string
        mac_address:
          type: string
        priority:
          type: integer
          description: Networks with a higher priority are connected first.
    NetworkSpec:
      description: NetworkSpec declares a network. Setting name, external, driver_opts,
        subnets or a driver other than bridge counts as host access, which requires
        the admin scope.
      type: object
      properties:
        name:
          type: string
          description: 'Name in the engine. Default: derived from the app name and
            the key.'
        external:
          type: boolean
          description: The network must already exist. Beckon never creates or deletes
            it.
        driver:
          type: string
        driver_opts:
          type: object
          additionalProperties:
            type: string
        internal:
          type: boolean
          description: Block traffic to other networks.
        attachable:
          type: boolean
        enable_ipv6:
          type: boolean
        subnets:
          type: array
          items:
            $ref: '#/components/schemas/Subnet'
        labels:
          type: object
          additionalProperties:
            type: string
    Node:
      description: Node is a machine or Kubernetes cluster that runs an agent. The
        server holds the agent's live status only in memory, so fields such as `protocol`,
        `hello`, `process` and `transport_status` are omitted after a server restart
        until the agent reports them again.
      type: object
      required:
        - id
        - name
        - kind
        - status
        - presence
        - labels
        - availability
        - created_at
        - allow_signed
      properties:
        id:
          type: string
        name:
          type: string
          description: Unique name. It can be reused after the node leaves or is revoked.
        kind:
          $ref: '#/components/schemas/NodeKind'
        status:
          $ref: '#/components/schemas/NodeStatus'
        presence:
          $ref: '#/components/schemas/Presence'
        labels:
          $ref: '#/components/schemas/Labels'
        availability:
          $ref: '#/components/schemas/Availability'
          description: Whether the node accepts new apps.
        last_seen_at:
          type: string
          format: date-time
          description: Time of the last heartbeat (server clock).
        created_at:
          type: string
          format: date-time
        joined_at:
          type: string
          format: date-time
        revoked_at:
          type: string
          format: date-time
          description: Time at which the node was revoked or left.
        certificate_expires_at:
          type: string
          format: date-time
          description: Expiry time of the node's newest certificate.
        approval_attempts_left:
          type: integer
          description: Set while the node awaits approval. At 0 it can no longer be
            approved.
        hostname:
          type: string
        os:
          type: string
        arch:
          type: string
        agent_version:
          type: string
        upgrade:
          $ref: '#/components/schemas/NodeUpgrade'
          description: Most recent request to upgrade the agent.
        tier:
          type: integer
          description: 'Highest privilege level that the node grants the server, chosen
            when it joined: 0 (read-only), 1 (restart and stop apps), 2 (deploy and
            remove apps) or 3 (manage the node). Omitted if unrestricted.'
        cpu_cores:
          type: integer
        mem_bytes:
          type: integer
          format: int64
        disk_bytes:
          type: integer
          format: int64
        settings:
          $ref: '#/components/schemas/Settings'
          description: Per-node overrides of the fleet-wide settings.
        config:
          $ref: '#/components/schemas/Config'
          description: 'Effective configuration: the overrides merged with the fleet-wide
            settings.'
        ingress:
          type: boolean
          description: Whether ingress is enabled. See GetNodeIngress.
        mesh:
          type: boolean
          description: Whether the mesh is enabled. See GetNodeMesh.
        protocol:
          type: integer
          description: Protocol version of the running agent.
        hello:
          $ref: '#/components/schemas/Hello'
          description: The agent's description of itself and its machine, such as
            its kernel version and available runtimes.
        process:
          $ref: '#/components/schemas/ProcessStats'
          description: Resource usage of the agent process.
        transport_status:
          $ref: '#/components/schemas/TransportStatus'
          description: 'How the agent is notified of new work: by event stream, long
            polling or heartbeat responses.'
        allow_signed:
          type: boolean
          description: Whether the node may authenticate with HTTP message signatures
            instead of mutual TLS ("signed mode"), as it must behind a TLS-intercepting
            proxy.
        proxy:
          $ref: '#/components/schemas/Proxy'
          description: TLS-intercepting proxy in use. Omitted if the node uses mutual
            TLS.
        clock_skew_s:
          type: integer
          format: int64
          description: Node clock minus server clock, in seconds.
        health:
          $ref: '#/components/schemas/Health'
          description: Latest health report. Omitted once it has expired.
        metrics:
          $ref: '#/components/schemas/Sample'
          description: Latest sample of the machine's resource usage.
        conditions:
          type: array
          items:
            $ref: '#/components/schemas/Condition'
          description: Status checks, such as whether Docker is available. Set for
            active nodes only.
        duplicate_agent:
          $ref: '#/components/schemas/DuplicateAgent'
          description: Set while a second agent is using the node's identity.
    NodeApp:
      description: NodeApp describes what the server will do with one app on a node.
      type: object
      required:
        - app
        - action
      properties:
        app:
          type: string
          description: App name. It is empty if the entry is about a database.
        database:
          type: string
          description: Name of a managed database, such as one that blocks a drain.
        action:
          $ref: '#/components/schemas/PlacementAction'
        reason:
          type: string
    NodeAppPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/NodeApp'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    NodeImage:
      description: NodeImage identifies the image that a node uses for a service.
      type: object
      properties:
        id:
          type: string
          description: Image ID in the node's engine.
        digest:
          type: string
          description: Manifest digest, as sha256:HEX. Omitted if the image is not
            from a registry.
    NodeIngress:
      description: NodeIngress describes the reverse proxy on a node.
      type: object
      required:
        - node
        - settings
        - applied
      properties:
        node:
          type: string
          description: Node name.
        settings:
          $ref: '#/components/schemas/IngressSettings'
        applied:
          type: boolean
          description: Whether the node has reported that it received these settings
            and tried to apply them. Health shows the outcome.
        paused:
          type: boolean
          description: The server was restored from a backup. Changed settings are
            stored, but the node does not apply them until an operator resumes the
            fleet.
        health:
          $ref: '#/components/schemas/IngressHealth'
          description: Outcome of applying these settings. Omitted if they have not
            been applied, the node is offline or ingress is disabled.
        proxy:
          type: string
          description: Version of the caddy binary, or the image reference.
        internal_ca:
          type: string
          description: PEM root certificate that clients must trust for routes with
            internal TLS.
    NodeKind:
      description: |-
        NodeKind distinguishes machines from Kubernetes clusters.

        * `machine`: A machine that runs beckon-agent.
        * `kubernetes`: A Kubernetes cluster that runs beckon-kube-agent. It reports an inventory and never receives apps, commands, secrets or SSH grants.
      type: string
      enum:
        - machine
        - kubernetes
    NodeMesh:
      description: NodeMesh describes the mesh on a node.
      type: object
      required:
        - node
        - presence
        - settings
        - applied
      properties:
        node:
          type: string
          description: Node name.
        presence:
          $ref: '#/components/schemas/Presence'
        settings:
          $ref: '#/components/schemas/MeshSettings'
        address:
          type: string
          description: Mesh address, without a prefix length.
        public_key:
          type: string
          description: WireGuard public key, in base64. Omitted until the node has
            reported it.
        endpoint:
          type: string
          description: HOST:PORT that peers connect to, whether configured or detected.
        applied:
          type: boolean
          description: Whether the node has confirmed its latest settings and peers.
            The `health` field shows whether applying them succeeded.
        paused:
          type: boolean
          description: The server was restored from a backup. Changed settings are
            stored, but the node does not apply them until an operator calls ResumeFleet.
        health:
          $ref: '#/components/schemas/MeshHealth'
          description: Last reported state. Omitted if the node has not reported on
            these settings or is offline. If the mesh is disabled, this field is present
            only if the mesh teardown failed.
        driver:
          type: string
          description: 'The WireGuard implementation: kernel or userspace.'
        mtu:
          type: integer
          description: MTU of the interface, in bytes.
    NodeMeshPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/NodeMesh'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    NodeMetrics:
      description: NodeMetrics is the resource usage of a whole node.
      type: object
      properties:
        cpu_pct:
          type: number
          format: double
          description: Utilization of all cores since the previous sample, 0 to 100.
            Omitted in the first sample.
        mem_used:
          type: integer
          format: int64
          description: Memory in use, in bytes. On Linux, MemTotal minus MemAvailable.
        disk_used:
          type: integer
          format: int64
          description: Bytes used on the file system that holds the state directory.
    NodePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Node'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    NodePlacement:
      description: NodePlacement is the scheduler's decision about one app and node.
      type: object
      required:
        - node_id
        - node
        - selected
        - reason
      properties:
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        selected:
          type: boolean
          description: Whether the node should have the app.
        reason:
          type: string
          description: Why the node was or was not selected, and what it is waiting
            for.
        revision:
          type: integer
          format: int64
          description: Revision that the node has now, if any.
    NodePlacementPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/NodePlacement'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    NodeSecretRead:
      description: NodeSecretRead is a SecretRead with the node that reported it.
      type: object
      required:
        - node_id
        - node
        - id
        - set
        - at
      properties:
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        id:
          type: string
          minLength: 1
          maxLength: 255
          description: Deduplication ID, unique per node, such as `<session>.<counter>`.
        set:
          type: string
          minLength: 1
          maxLength: 40
          description: Secret set name.
        version:
          type: integer
          format: int64
          description: Version of the set that was returned.
        user:
          type: string
          maxLength: 255
          description: Local user that the process ran as.
        command:
          type: string
          maxLength: 255
          description: Executable name, without arguments.
        at:
          type: string
          format: date-time
          description: Time of the request, by the node's estimate of the server clock.
        denied:
          type: boolean
          description: Whether the request was denied.
    NodeSelector:
      description: 'NodeSelector selects the nodes that a SecretSet, an SSH access
        Grant or an agent upgrade applies to: the listed nodes plus those matching
        the labels. An empty selector matches no nodes, and Kubernetes clusters never
        match.'
      type: object
      properties:
        nodes:
          type: array
          items:
            type: string
          maxItems: 200
          description: Node IDs or names; responses use names. Names are resolved
            when the selector is stored, so a later node with the same name does not
            match.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        all_nodes:
          type: boolean
          description: Selects all current and future nodes. Cannot be combined with
            nodes or labels.
    NodeStatus:
      description: |-
        NodeStatus is the state of a node's fleet membership.

        * `pending`: The node's join token has not been used yet.
        * `awaiting_approval`: The node has joined but receives no work until it is approved.
        * `active`: The node can receive work.
        * `left`: The node removed itself from the fleet.
        * `revoked`: The node's identity was revoked.
      type: string
      enum:
        - pending
        - awaiting_approval
        - active
        - left
        - revoked
    NodeUpdate:
      description: NodeUpdate is a changed node and the effect on its apps.
      type: object
      required:
        - node
        - apps
      properties:
        node:
          $ref: '#/components/schemas/Node'
        apps:
          type: array
          items:
            $ref: '#/components/schemas/NodeApp'
    NodeUpgrade:
      description: NodeUpgrade is a node's most recent upgrade request.
      type: object
      required:
        - desired_version
        - state
        - rollout_id
        - updated_at
      properties:
        desired_version:
          type: string
        state:
          $ref: '#/components/schemas/UpgradeState'
        message:
          type: string
          description: Progress, or the reason for a failure.
        rollout_id:
          type: string
        updated_at:
          type: string
          format: date-time
    Operation:
      description: An Operation tracks a request that acts on a database, a volume
        or a backup. It consists of one or more commands.
      type: object
      required:
        - id
        - kind
        - state
        - subject
        - created_at
      properties:
        id:
          type: string
        kind:
          $ref: '#/components/schemas/OperationKind'
        state:
          $ref: '#/components/schemas/OperationState'
        subject:
          $ref: '#/components/schemas/Subject'
          description: The database or volume that the operation acts on.
        command_id:
          type: string
          description: The command that is in progress, or else the last one.
        waiting_on:
          type: string
          description: What an unfinished operation is waiting for.
        backup_id:
          type: string
          description: The backup that is created, restored, verified or exported.
        safety_backup_id:
          type: string
          description: The backup that was taken before a restore or import replaced
            the data.
        transfer_id:
          type: string
          description: The transfer to download once an export has succeeded.
        import:
          $ref: '#/components/schemas/ImportSummary'
          description: Details of a finished import.
        error:
          type: string
          description: Why the operation failed or its outcome is unknown.
        warnings:
          type: array
          items:
            type: string
        requested_by:
          type: string
          description: Name of the requesting operator. Omitted for a scheduled operation.
        created_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
    OperationKind:
      description: OperationKind is what an Operation does.
      type: string
      enum:
        - create
        - update
        - start
        - stop
        - remove
        - rotate_password
        - backup
        - restore
        - verify
        - import
        - export
    OperationPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Operation'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    OperationResponse:
      description: OperationResponse is the current state of a new operation.
      type: object
      required:
        - id
        - kind
        - state
        - subject
        - created_at
      properties:
        id:
          type: string
        kind:
          $ref: '#/components/schemas/OperationKind'
        state:
          $ref: '#/components/schemas/OperationState'
        subject:
          $ref: '#/components/schemas/Subject'
          description: The database or volume that the operation acts on.
        command_id:
          type: string
          description: The command that is in progress, or else the last one.
        waiting_on:
          type: string
          description: What an unfinished operation is waiting for.
        backup_id:
          type: string
          description: The backup that is created, restored, verified or exported.
        safety_backup_id:
          type: string
          description: The backup that was taken before a restore or import replaced
            the data.
        transfer_id:
          type: string
          description: The transfer to download once an export has succeeded.
        import:
          $ref: '#/components/schemas/ImportSummary'
          description: Details of a finished import.
        error:
          type: string
          description: Why the operation failed or its outcome is unknown.
        warnings:
          type: array
          items:
            type: string
        requested_by:
          type: string
          description: Name of the requesting operator. Omitted for a scheduled operation.
        created_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
    OperationState:
      description: |-
        OperationState is the progress of an Operation.

        * `pending`: The node has not accepted the first command yet.
        * `unknown`: The operation may or may not have taken effect.
      type: string
      enum:
        - pending
        - running
        - succeeded
        - failed
        - unknown
    OperatorToken:
      description: OperatorToken is the metadata of an operator token, without its
        secret.
      type: object
      required:
        - id
        - scope
        - state
        - created_at
      properties:
        id:
          type: string
        name:
          type: string
          description: Tokens created on the server host are named admin, admin-2
            and so on.
        scope:
          $ref: '#/components/schemas/Scope'
        state:
          $ref: '#/components/schemas/OperatorTokenState'
        created_at:
          type: string
          format: date-time
        apps:
          type: array
          items:
            type: string
          description: Names of the apps that the token is limited to. Omitted if
            there is no limit.
        expires_at:
          type: string
          format: date-time
          description: Omitted if the token does not expire.
        last_used_at:
          type: string
          format: date-time
          description: Time of the last use, accurate to one minute.
    OperatorTokenPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/OperatorToken'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    OperatorTokenState:
      description: OperatorTokenState is the lifecycle state of an operator token.
      type: string
      enum:
        - active
        - expired
        - revoked
    Orphan:
      description: Orphan is a deployment on a node that the server has no record
        of, for example after a restore from an older backup. Apart from the node,
        spec and found_at, its fields are reported by the node and are not verified.
      type: object
      required:
        - id
        - app_id
        - app
        - node_id
        - node
        - revision
        - state
        - found_at
      properties:
        id:
          type: string
          description: Deployment ID.
        app_id:
          type: string
        app:
          type: string
          description: App name.
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        revision:
          type: integer
          format: int64
        spec:
          $ref: '#/components/schemas/AppSpec'
          description: Redacted spec, from the encrypted copy of the revision that
            the node stored (recovery_data). If the spec is omitted, the orphan cannot
            be adopted.
        state:
          $ref: '#/components/schemas/DeploymentState'
          description: One of running, degraded, stopped or unknown.
        message:
          type: string
          description: Human-readable explanation of the state.
        instances:
          type: array
          items:
            $ref: '#/components/schemas/Instance'
        found_at:
          type: string
          format: date-time
          description: Time at which the server first received a report of the orphan.
    OrphanPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Orphan'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    Outcome:
      description: |-
        An Outcome is the status that an agent reports for a command.

        * `rejected`: refused by the agent before starting
        * `superseded`: replaced by a newer command; had no effect
        * `unknown`: started, but the effect cannot be determined
      type: string
      enum:
        - succeeded
        - failed
        - rejected
        - superseded
        - unknown
    PeerReason:
      description: |-
        PeerReason explains why a peer is unreachable. New values may be added.

        * `NoPublicEndpoint`: Neither node has a public endpoint, so both are probably behind NAT.
        * `DNSFailed`: The host name of the peer's endpoint cannot be resolved.
        * `NoHandshake`: No packets arrive from the peer: UDP is blocked, the endpoint is wrong or the peer is down.
        * `ProbeFailed`: There was a recent handshake, but requests to the proxy port fail.
        * `NotReady`: The mesh is not ready on one of the nodes.
      type: string
      enum:
        - NoPublicEndpoint
        - DNSFailed
        - NoHandshake
        - ProbeFailed
        - NotReady
    PeerState:
      description: |-
        PeerState describes whether a tunnel carries traffic.

        * `connected`: There was a recent handshake, and a gateway's requests get through.
        * `connecting`: The peer is new, and the first handshake has not completed yet.
        * `unreachable`: The tunnel does not work, and no requests are routed over it.
      type: string
      enum:
        - connected
        - connecting
        - unreachable
    PendingNode:
      description: PendingNode is a node that would be locked out if the CA rotation
        finished now.
      type: object
      required:
        - node_id
        - node
        - presence
      properties:
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        presence:
          $ref: '#/components/schemas/Presence'
        last_seen_at:
          type: string
          format: date-time
        certificate_expires_at:
          type: string
          format: date-time
          description: Expiry time of the node's certificate. Seven days later the
            node can no longer renew and stops blocking the rotation.
    Placement:
      description: Placement selects the nodes that run an app. At most one of node
        and labels may be set. The server keeps enforcing the placement after a rollout
        has completed.
      type: object
      properties:
        node:
          type: string
          description: Node ID or name.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        count:
          type: integer
          minimum: 0
          description: Number of nodes to run the app on. The server chooses them
            by their capacity and the spread setting. Without labels, it chooses among
            all nodes.
        spread:
          type: string
          description: Label key, such as zone. The chosen nodes are spread across
            the values of this label. Requires count.
    PlacementAction:
      description: |-
        PlacementAction is a pending change to an app on a node.

        * `keep`: nothing changes
        * `add`: the node gets the app
        * `update`: the app is deployed again
        * `move`: the app is removed once its replacement is healthy
        * `remove`: the app is removed; its volumes remain
        * `blocked`: the app should leave the node but cannot
      type: string
      enum:
        - keep
        - add
        - update
        - move
        - remove
        - blocked
    Plan:
      description: Plan describes the effect of a deploy, relative to what the nodes
        run now. Unless show_values is set in the request, it contains no confidential
        values, so it is safe to print in CI logs.
      type: object
      required:
        - nodes
        - node_count
        - rollout
        - services
      properties:
        nodes:
          type: array
          items:
            type: string
          description: Names of up to 200 selected nodes.
        node_count:
          type: integer
        removed_nodes:
          type: array
          items:
            type: string
          description: Names of up to 200 nodes from which the app will be removed.
            Its volumes remain.
        removed_count:
          type: integer
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
          description: Rollout policy, with defaults filled in.
        restored_revision:
          type: integer
          format: int64
          description: Revision that a rollback would restore.
        services:
          type: array
          items:
            $ref: '#/components/schemas/ServicePlan'
        changes:
          type: array
          items:
            $ref: '#/components/schemas/Change'
        host_access:
          type: array
          items:
            type: string
          description: Paths of the settings that give access to the host, such as
            bind mounts.
        warnings:
          type: array
          items:
            type: string
    PlanAppRequest:
      description: PlanAppRequest describes the deploy or rollback to preview.
      type: object
      properties:
        spec:
          $ref: '#/components/schemas/AppSpec'
        compose:
          type: string
          description: Contents of a Compose file. It cannot refer to other files.
        variables:
          type: object
          additionalProperties:
            type: string
          description: Variables to interpolate into the Compose document.
        git:
          $ref: '#/components/schemas/ComposeSource'
          description: Compose project in a git repository, which the server fetches.
            Only a deploy or a plan accepts it.
        mirror:
          type: boolean
          description: 'Whether to copy the app''s images into the built-in registry.
            If set, it overrides the spec. Default: true if the spec or the stored
            app enables it.'
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
          description: 'Rollout policy. Fields that are set override those in the
            Compose document. Default: the app''s current policy.'
        expected_revision:
          type: integer
          format: int64
          description: If set, the request fails with conflict unless this equals
            the app's latest revision. Use 0 for an app that has never been deployed.
        image:
          type: string
          maxLength: 255
        build:
          $ref: '#/components/schemas/BuildSpec'
        archive:
          $ref: '#/components/schemas/Archive'
        command:
          type: array
          items:
            type: string
        env:
          type: object
          additionalProperties:
            type: string
        port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'TCP port that the instance listens on. Default: 8080 with
            build and routes, and otherwise none.'
        publish:
          type: string
          description: 'Node address at which to publish the port, as IP:PORT. Requires
            port. Default: a free port on 127.0.0.1, or none if a route forwards to
            the port.'
        resources:
          $ref: '#/components/schemas/Resources'
        restart:
          $ref: '#/components/schemas/RestartPolicy'
          description: 'Default: unless-stopped.'
        min_ready_s:
          type: integer
          minimum: 0
          maximum: 240
        secrets:
          type: array
          items:
            type: string
        databases:
          type: array
          items:
            type: string
          description: Names of the managed databases to link to.
        routes:
          type: array
          items:
            $ref: '#/components/schemas/Route'
          description: Routes to the service. A route that sets no port forwards to
            `port`.
        node:
          type: string
          description: Node ID or name.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        count:
          type: integer
          minimum: 0
          description: Number of nodes to run the app on. The server chooses them
            by their capacity and the spread setting. Without labels, it chooses among
            all nodes.
        spread:
          type: string
          description: Label key, such as zone. The chosen nodes are spread across
            the values of this label. Requires count.
        rollback_to:
          type: integer
          format: int64
          description: Preview a rollback to this revision, or to the previous one
            if 0.
        show_values:
          type: boolean
          description: Include confidential values in the changes, as DiffApp does.
            They are omitted by default because plans often appear in CI logs.
      additionalProperties: false
    Port:
      description: Port publishes a port of an instance on the node.
      type: object
      required:
        - target
      properties:
        target:
          type: integer
          minimum: 1
          maximum: 65535
          description: Port that the container listens on. A process must listen on
            the address in its HOST and PORT environment variables instead.
        published:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'Port on the node. Default: a free port, retained across deploys.'
        published_end:
          type: integer
          minimum: 0
          maximum: 65535
          description: If set, each replica gets a free port in the range from `published`
            to this value.
        host_ip:
          type: string
          description: 'Node address to bind. Default: all interfaces.'
        protocol:
          type: string
          description: 'Either tcp or udp. Default: tcp.'
    Presence:
      description: |-
        Presence indicates whether a node is sending heartbeats. See PROTOCOL.md, "Presence".

        * `online`: A heartbeat arrived within three intervals or 30 seconds, whichever is longer.
        * `offline`: The node's heartbeats are overdue.
        * `unknown`: The node has never connected or is not a member, or the server has just started.
      type: string
      enum:
        - online
        - offline
        - unknown
    ProcessStats:
      description: ProcessStats is the resource usage of the agent process.
      type: object
      properties:
        rss_bytes:
          type: integer
          format: int64
          description: Resident memory in bytes.
        goroutines:
          type: integer
          description: Number of goroutines, or threads for agents not written in
            Go.
    Proxy:
      description: Proxy identifies a TLS-intercepting proxy by the certificate it
        presented to the agent. Such a proxy can delay or drop messages but cannot
        modify or forge them.
      type: object
      properties:
        issuer:
          type: string
          description: Issuer of the certificate.
        sha256:
          type: string
          description: Hex SHA-256 fingerprint of the certificate.
    PruneBackupsPayload:
      description: PruneBackupsPayload is the payload of a backup.prune command.
      type: object
      required:
        - backup_ids
      properties:
        backup_ids:
          type: array
          items:
            type: string
    PruneImagesRequest:
      description: PruneImagesRequest holds the parameters of PruneImages.
      type: object
      properties:
        all:
          type: boolean
          description: Also delete unreferenced content that was pushed or used in
            the last 2 hours. Pushes, builds and deploys that are in progress may
            then fail.
      additionalProperties: false
    PruneImagesResponse:
      description: PruneImagesResponse describes what garbage collection deleted.
      type: object
      required:
        - manifests
        - blobs
        - freed_bytes
        - recent_bytes
      properties:
        manifests:
          type: integer
        blobs:
          type: integer
        freed_bytes:
          type: integer
          format: int64
        recent_bytes:
          type: integer
          format: int64
          description: Size of the unreferenced content that was retained because
            it is recent.
    PullPolicy:
      description: |-
        PullPolicy determines when an image is fetched from its registry.

        * `always`: Fail instead of falling back to a cached image.
        * `missing`: Use the node's local image if one has the tag.
        * `never`: Never contact a registry.
      type: string
      enum:
        - always
        - missing
        - never
    PutAlertChannelRequest:
      description: PutAlertChannelRequest carries a channel's URL.
      type: object
      required:
        - url
      properties:
        url:
          type: string
          minLength: 1
          maxLength: 4096
          description: Shoutrrr URL with the scheme generic+https (a webhook), slack,
            ntfy or smtp. It is stored encrypted and never returned.
      additionalProperties: false
    PutAppRequest:
      description: PutAppRequest is the complete desired state of an app. Omitted
        fields are reset to their defaults.
      type: object
      properties:
        spec:
          $ref: '#/components/schemas/AppSpec'
        compose:
          type: string
          description: Contents of a Compose file. It cannot refer to other files.
        variables:
          type: object
          additionalProperties:
            type: string
          description: Variables to interpolate into the Compose document.
        git:
          $ref: '#/components/schemas/ComposeSource'
          description: Compose project in a git repository, which the server fetches.
            Only a deploy or a plan accepts it.
        mirror:
          type: boolean
          description: 'Whether to copy the app''s images into the built-in registry.
            If set, it overrides the spec. Default: true if the spec or the stored
            app enables it.'
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
          description: 'Rollout policy. Fields that are set override those in the
            Compose document. Default: the app''s current policy.'
        expected_revision:
          type: integer
          format: int64
          description: If set, the request fails with conflict unless this equals
            the app's latest revision. Use 0 for an app that has never been deployed.
        image:
          type: string
          maxLength: 255
        build:
          $ref: '#/components/schemas/BuildSpec'
        archive:
          $ref: '#/components/schemas/Archive'
        command:
          type: array
          items:
            type: string
        env:
          type: object
          additionalProperties:
            type: string
        port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'TCP port that the instance listens on. Default: 8080 with
            build and routes, and otherwise none.'
        publish:
          type: string
          description: 'Node address at which to publish the port, as IP:PORT. Requires
            port. Default: a free port on 127.0.0.1, or none if a route forwards to
            the port.'
        resources:
          $ref: '#/components/schemas/Resources'
        restart:
          $ref: '#/components/schemas/RestartPolicy'
          description: 'Default: unless-stopped.'
        min_ready_s:
          type: integer
          minimum: 0
          maximum: 240
        secrets:
          type: array
          items:
            type: string
        databases:
          type: array
          items:
            type: string
          description: Names of the managed databases to link to.
        routes:
          type: array
          items:
            $ref: '#/components/schemas/Route'
          description: Routes to the service. A route that sets no port forwards to
            `port`.
        node:
          type: string
          description: Node ID or name.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        count:
          type: integer
          minimum: 0
          description: Number of nodes to run the app on. The server chooses them
            by their capacity and the spread setting. Without labels, it chooses among
            all nodes.
        spread:
          type: string
          description: Label key, such as zone. The chosen nodes are spread across
            the values of this label. Requires count.
      additionalProperties: false
    PutAppResponse:
      description: PutAppResponse is the stored app.
      type: object
      required:
        - id
        - name
        - spec
        - placement
        - revision
        - status
        - created_at
        - updated_at
      properties:
        id:
          type: string
        name:
          type: string
        spec:
          $ref: '#/components/schemas/AppSpec'
          description: Redacted spec. ExportApp returns it unredacted.
        placement:
          $ref: '#/components/schemas/Placement'
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
        revision:
          type: integer
          format: int64
          description: Latest deployed revision, or 0 if the app has never been deployed.
        host_access:
          type: boolean
          description: Whether changing the app requires the admin scope because its
            spec, or a revision that may still be running, has host access, such as
            a privileged container or a bind mount.
        status:
          $ref: '#/components/schemas/AppStatus'
        created_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
        warnings:
          type: array
          items:
            type: string
          description: Compose keys that were ignored.
    PutBackupScheduleRequest:
      description: PutBackupScheduleRequest describes a schedule for exactly one of
        database, volume_id and server.
      type: object
      required:
        - cron
      properties:
        database:
          type: string
          description: Database ID or name.
        volume_id:
          type: string
        server:
          type: boolean
          description: Back up the server itself.
        passphrase:
          type: string
          description: Passphrase that encrypts backups of the server. It is required
            for a new schedule that backs up the server, and is never returned.
        cron:
          type: string
          description: A five-field cron expression, or a shorthand such as `@daily`
            or `@every 6h`.
        time_zone:
          type: string
          description: 'IANA time zone of the expression. Default: UTC.'
        keep:
          type: integer
          description: 'Number of successful backups to retain, at most 1000. Default:
            7.'
        verify:
          type: boolean
          description: Verify each backup.
        local_only:
          type: boolean
          description: Do not copy backups off the node.
        live:
          type: boolean
          description: Do not stop services while backing up a volume.
      additionalProperties: false
    PutCertificateRequest:
      description: PutCertificateRequest carries a certificate and its private key.
      type: object
      required:
        - certificate
        - private_key
      properties:
        certificate:
          type: string
          description: PEM certificate, followed by any intermediates. At most 32
            KiB.
        private_key:
          type: string
          description: Unencrypted PEM private key. At most 16 KiB.
      additionalProperties: false
    PutFileResponse:
      description: PutFileResponse is the stored file.
      type: object
      required:
        - id
        - sha256
        - size_bytes
        - created_at
      properties:
        id:
          type: string
        sha256:
          type: string
          description: SHA-256 of the content, in lowercase hex.
        size_bytes:
          type: integer
          format: int64
        encrypted:
          type: boolean
          description: Whether the file is stored and served encrypted with age. If
            so, sha256 and size_bytes describe the ciphertext.
        created_at:
          type: string
          format: date-time
        created:
          type: boolean
          description: Whether the upload created the file. Omitted if the server
            already had it.
    PutGitCredentialRequest:
      description: PutGitCredentialRequest carries a password for an HTTP URL or a
        key for an SSH URL.
      type: object
      required:
        - url
      properties:
        url:
          type: string
          description: Repository URL or a prefix of whole path elements, such as
            https://github.com/example. At most 1024 bytes.
        username:
          type: string
          maxLength: 255
          description: 'Default: the user in the URL, the existing credential''s username,
            or git.'
        password:
          type: string
          description: Password or access token of at most 16 KiB.
        ssh_key:
          type: string
          description: 'Unencrypted private key of at most 16 KiB in PEM format. Default
            for an SSH URL: the existing credential''s key. For a new credential,
            the server generates a key pair, whose public key can be added as a deploy
            key.'
        known_hosts:
          type: string
          description: 'Trusted host keys in known_hosts format, at most 16 KiB. Default
            for an SSH URL: the existing credential''s host keys or, for a new credential,
            the keys that the host presents.'
        apps:
          type: array
          items:
            type: string
          description: 'Names of the apps that may use the credential. An empty list
            allows all apps. Default: the existing credential''s list, or all apps
            for a new credential.'
      additionalProperties: false
    PutMeshRequest:
      description: PutMeshRequest holds the settings that apply to the whole mesh.
      type: object
      required:
        - cidr
      properties:
        cidr:
          type: string
          description: A private IPv4 network, such as 10.240.0.0/20.
      additionalProperties: false
    PutNodeBuilderRequest:
      description: PutNodeBuilderRequest holds a node's new builder settings.
      type: object
      required:
        - enabled
      properties:
        enabled:
          type: boolean
          description: Whether the node builds images for other nodes. Those nodes
            run whatever it produces, so it must be trusted. Even if this is false,
            the node can build an app that runs only on that node.
        max_concurrent:
          type: integer
          minimum: 0
          maximum: 16
          description: 'Number of images to build at a time. Default: 1.'
        mem_bytes:
          type: integer
          format: int64
          description: 'Memory limit of each build, at least 64 MiB. Default: half
            of the node''s memory, divided by max_concurrent.'
        platforms:
          type: array
          items:
            type: string
          maxItems: 8
          description: Platforms that the node can build for by emulation, in addition
            to its own.
      additionalProperties: false
    PutNodeIngressRequest:
      description: PutNodeIngressRequest is the complete set of a node's ingress settings.
      type: object
      required:
        - enabled
      properties:
        enabled:
          type: boolean
          description: Whether the node runs the proxy and serves the routes of its
            apps.
        http_address:
          type: string
          description: 'Listen address for HTTP, as IP:PORT. Default: :80.'
        https_address:
          type: string
          description: 'Listen address for HTTPS, as IP:PORT. Default: :443.'
        retry_timeout_s:
          type: integer
          minimum: 0
          maximum: 300
          description: 'Seconds that a request waits for a service with no ready instance
            before it fails with 503. Default: 30.'
        trusted_proxies:
          type: array
          items:
            type: string
          description: CIDRs of up to 100 load balancers whose X-Forwarded-* headers
            are passed on.
        acme_email:
          type: string
          description: Contact address for the ACME account.
        acme_directory:
          type: string
          description: 'HTTPS URL of the ACME directory. Default: Let''s Encrypt.'
        acme_roots:
          type: string
          description: 'PEM certificates with which to verify the ACME server. Default:
            the system''s.'
        image:
          type: string
          description: 'Caddy image to run if the node has no recent caddy binary.
            Default: a pinned version of the official image.'
      additionalProperties: false
    PutNodeMeshRequest:
      description: PutNodeMeshRequest is the complete set of a node's mesh settings.
      type: object
      required:
        - enabled
      properties:
        enabled:
          type: boolean
          description: Whether the node is in the mesh.
        gateway:
          type: boolean
          description: 'Whether the node is a gateway: an ingress node that also serves
            the routes of apps on other nodes. Requires ingress.'
        gateway_labels:
          $ref: '#/components/schemas/Labels'
          description: 'Restricts a gateway to the mesh nodes that have all of these
            labels. Default: it serves every mesh node.'
        endpoint:
          type: string
          description: 'Where peers reach the node over UDP, as HOST or HOST:PORT.
            The port defaults to listen_port. Default: detected automatically for
            a gateway. Other nodes have no endpoint and make only outbound connections.'
        listen_port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'UDP port to listen on. Default: 51820 for a gateway or a node
            with an endpoint, and otherwise any free port.'
        mtu:
          type: integer
          minimum: 0
          maximum: 8920
          description: 'MTU of the mesh interface in bytes, at least 576. Default:
            1280, or less if the node''s network requires it.'
      additionalProperties: false
    PutNodeSettingsRequest:
      description: PutNodeSettingsRequest is the complete set of overrides for one
        node. Omitted fields inherit the fleet-wide settings.
      type: object
      properties:
        tier:
          type: integer
          minimum: 0
          maximum: 3
          description: 'Highest privilege level that the server has on the node: 0
            (read-only) to 3 (full control). It can lower, but never raise, the level
            chosen when the node joined.'
        log_level:
          $ref: '#/components/schemas/LogLevel'
          description: 'Agent log level. Default: info.'
        metrics_interval_s:
          type: integer
          minimum: 0
          maximum: 3600
          description: 'Seconds between metrics samples, 10 to 3600. Default (also
            for 0): 30.'
        servers:
          type: array
          items:
            type: string
          maxItems: 8
          description: HTTPS URLs of the agent listener in failover order, without
            a trailing slash.
        paused_collectors:
          type: array
          items:
            $ref: '#/components/schemas/Collector'
          description: Inventory collectors that do not run. Only for a Kubernetes
            cluster.
        excluded_namespaces:
          type: array
          items:
            type: string
          maxItems: 256
          description: Namespaces to omit from the inventory. Only for a Kubernetes
            cluster.
      additionalProperties: false
    PutRegistryLoginRequest:
      description: PutRegistryLoginRequest carries a registry credential.
      type: object
      required:
        - username
        - password
      properties:
        username:
          type: string
        password:
          type: string
          description: Password or access token.
      additionalProperties: false
    PutSettingsRequest:
      description: PutSettingsRequest is the complete set of fleet-wide settings.
        Omitted fields are reset to their defaults.
      type: object
      properties:
        tier:
          type: integer
          minimum: 0
          maximum: 3
          description: 'Highest privilege level that the server has on the node: 0
            (read-only) to 3 (full control). It can lower, but never raise, the level
            chosen when the node joined.'
        log_level:
          $ref: '#/components/schemas/LogLevel'
          description: 'Agent log level. Default: info.'
        metrics_interval_s:
          type: integer
          minimum: 0
          maximum: 3600
          description: 'Seconds between metrics samples, 10 to 3600. Default (also
            for 0): 30.'
        servers:
          type: array
          items:
            type: string
          maxItems: 8
          description: HTTPS URLs of the agent listener in failover order, without
            a trailing slash.
        paused_collectors:
          type: array
          items:
            $ref: '#/components/schemas/Collector'
          description: Inventory collectors that do not run. Only for a Kubernetes
            cluster.
        excluded_namespaces:
          type: array
          items:
            type: string
          maxItems: 256
          description: Namespaces to omit from the inventory. Only for a Kubernetes
            cluster.
      additionalProperties: false
    PutWebhookRequest:
      description: PutWebhookRequest holds the settings of a webhook.
      type: object
      required:
        - secret
      properties:
        secret:
          type: string
          minLength: 16
          maxLength: 255
          description: Secret that is also entered at the git host. It is never returned.
        allow_host_access:
          type: boolean
          description: Let a push deploy a spec that has host access. Anyone who can
            push to the repository can then get root on the app's nodes. Requires
            the admin scope.
      additionalProperties: false
    Readiness:
      description: Readiness is a probe that the agent runs from outside an instance,
        during a deploy and periodically afterward.
      type: object
      properties:
        http:
          type: string
          description: 'Path to GET. Statuses 200 to 399 pass. Default: open a TCP
            connection.'
        port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'Port in the instance. Default: the first routed port, or else
            the target of the first TCP port.'
        disable:
          type: boolean
          description: Run no probe, not even the default one.
    RegistryHealth:
      description: RegistryHealth reports whether the node can reach the fleet's image
        registry. A node that cannot reach a configured registry gets no new instances.
      type: object
      required:
        - configured
        - reachable
      properties:
        configured:
          type: boolean
          description: False if there is no registry to check.
        reachable:
          type: boolean
          description: False only after two consecutive checks have failed.
        error:
          type: string
          description: Why the last check failed. Truncated to 4 KiB.
    RegistryLogin:
      description: RegistryLogin is a stored registry credential, without its password.
      type: object
      required:
        - host
        - username
        - verified
        - updated_at
      properties:
        host:
          type: string
        username:
          type: string
        verified:
          type: boolean
          description: Whether the registry accepted the credential when it was stored.
            False if the server could not reach the registry.
        updated_at:
          type: string
          format: date-time
    RegistryLoginPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/RegistryLogin'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    RekeySecretsRequest:
      description: RekeySecretsRequest is empty.
      type: object
      additionalProperties: false
    RemovePayload:
      description: RemovePayload is the payload of a remove command.
      type: object
      required:
        - app_id
        - app
      properties:
        app_id:
          type: string
        app:
          type: string
        deployment_id:
          type: string
          description: Remove the app only if this is its current deployment.
        volumes:
          type: boolean
          description: Also delete the volumes that the agent created for the app.
    RemoveResult:
      description: RemoveResult lists the deployments whose instances were removed.
      type: object
      required:
        - deployment_ids
      properties:
        deployment_ids:
          type: array
          items:
            type: string
    RemoveVolumePayload:
      description: RemoveVolumePayload is the payload of a remove_volume command.
      type: object
      required:
        - app
        - key
      properties:
        app:
          type: string
          description: App name.
        key:
          type: string
          description: Key as in VolumeStatus.
    RemoveVolumeResult:
      description: RemoveVolumeResult is empty.
      type: object
    Resources:
      description: Resources holds the resource limits of an instance.
      type: object
      properties:
        cpu_cores:
          type: number
          format: double
          minimum: 0
          maximum: 1024
          description: CPU limit in cores, such as 0.5. Zero means unlimited.
        cpu_shares:
          type: integer
          format: int64
          description: Relative CPU weight.
        cpuset:
          type: string
          description: CPUs to run on, such as 0-2.
        mem_bytes:
          type: integer
          format: int64
          description: Memory limit in bytes, at least 6 MiB. Zero means unlimited.
        mem_reservation_bytes:
          type: integer
          format: int64
          description: Soft memory limit in bytes.
        mem_swap_bytes:
          type: integer
          format: int64
          description: Limit on memory plus swap in bytes, or -1 for unlimited swap.
        pids:
          type: integer
          format: int64
          description: 'Limit on processes and threads, or -1 for none. Default: 4096.'
    RestartPolicy:
      description: |-
        RestartPolicy determines whether an instance is restarted after it exits.

        * `no`: Do not restart.
        * `always`: Restart after any exit.
        * `unless-stopped`: Same as `always`, because under either policy a service that an operator stopped is never restarted.
        * `on-failure`: Restart after a nonzero exit code.
      type: string
      enum:
        - no
        - always
        - unless-stopped
        - on-failure
    RestoreDatabaseRequest:
      description: RestoreDatabaseRequest holds the parameters of RestoreDatabase.
      type: object
      required:
        - backup
      properties:
        backup:
          type: string
          description: Backup ID, or `latest` for the database's newest backup other
            than a safety backup.
        skip_backup:
          type: boolean
          description: Do not take a safety backup.
      additionalProperties: false
    RestoreVolumeRequest:
      description: RestoreVolumeRequest holds the parameters of RestoreVolume. The
        node, app and volume default to those of the backup.
      type: object
      required:
        - backup
      properties:
        backup:
          type: string
          description: Backup ID.
        node:
          type: string
          description: Node ID or name.
        app:
          type: string
          description: App name.
        volume:
          type: string
          description: Volume key.
        skip_backup:
          type: boolean
          description: Do not take a safety backup.
      additionalProperties: false
    Result:
      description: Result is the outcome of a command as reported by the agent.
      type: object
      required:
        - status
      properties:
        status:
          $ref: '#/components/schemas/Outcome'
        reason:
          type: string
          maxLength: 40
          description: Machine-readable reason, such as start_deadline_exceeded, newer_command,
            interrupted, stuck, or an error code.
        error:
          type: string
          maxLength: 4096
          description: Human-readable error message, at most 4 KiB.
        output:
          description: Kind-specific output, at most 64 KiB.
        started_at:
          type: string
          format: date-time
        finished_at:
          type: string
          format: date-time
        attempt:
          type: integer
          minimum: 0
          description: Number of times the command was started.
    ResumeFleetRequest:
      description: ResumeFleetRequest is empty.
      type: object
      additionalProperties: false
    ResumeRolloutRequest:
      description: ResumeRolloutRequest identifies the rollout to resume.
      type: object
      properties:
        skip_failed:
          type: boolean
          description: Continue without the nodes that have failed so far.
      additionalProperties: false
    Revision:
      description: Revision is an immutable snapshot of an app's spec, images, files
        and secret versions.
      type: object
      required:
        - number
        - succeeded
        - created_at
      properties:
        number:
          type: integer
          format: int64
        images:
          type: object
          additionalProperties:
            type: string
          description: Image reference of each service, with @DIGEST if the server
            resolved it.
        build_id:
          type: string
          description: The build that produced the revision's images, if any.
        commits:
          type: array
          items:
            $ref: '#/components/schemas/GitCommit'
          description: Commits that the revision was built from.
        secrets:
          type: object
          additionalProperties:
            type: integer
            format: int64
          description: Version of each secret set, by set name.
        restored_revision:
          type: integer
          format: int64
          description: Revision that this one restored, if it is a rollback.
        succeeded:
          type: boolean
          description: Whether the revision was deployed successfully on any node.
        deployments:
          type: object
          additionalProperties:
            type: integer
          description: Number of deployments in each state.
        created_by:
          type: string
          description: Name, or else ID, of the operator token that created the revision.
        created_at:
          type: string
          format: date-time
    RevisionPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Revision'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    RevokeGrantResponse:
      description: RevokeGrantResponse is the list of revoked grants.
      type: object
      required:
        - revoked
      properties:
        revoked:
          type: array
          items:
            $ref: '#/components/schemas/Grant'
    RevokeNodeRequest:
      description: RevokeNodeRequest identifies the node to revoke.
      type: object
      additionalProperties: false
    RollbackAppRequest:
      description: RollbackAppRequest selects the revision to roll back to.
      type: object
      properties:
        revision:
          type: integer
          format: int64
          minimum: 0
          description: 'Revision to restore. Default: the most recent earlier revision
            whose rollout completed.'
        file_conflicts:
          $ref: '#/components/schemas/ConflictPolicy'
          description: 'How to resolve a mounted file that changed both in the upload
            and on the node. Default: a conflict fails the rollback.'
      additionalProperties: false
    Rollout:
      description: Rollout is the progress of an app revision or an agent upgrade
        across its nodes. Its size does not depend on the number of nodes; ListRolloutNodes
        lists them.
      type: object
      required:
        - id
        - kind
        - policy
        - state
        - batches
        - nodes
        - counts
        - created_at
      properties:
        id:
          type: string
        kind:
          $ref: '#/components/schemas/RolloutKind'
        app:
          type: string
          description: App name and revision. Omitted for an agent upgrade.
        revision:
          type: integer
          format: int64
        agent_version:
          type: string
          description: Target version of an agent upgrade.
        policy:
          $ref: '#/components/schemas/RolloutPolicy'
          description: Policy with its defaults filled in.
        state:
          $ref: '#/components/schemas/RolloutState'
        message:
          type: string
          description: What the rollout is waiting for, or why it stopped.
        needs_fleet_resume:
          type: boolean
          description: Whether the rollout is paused because the server was restored
            from a backup. It cannot be resumed until an operator calls ResumeFleet.
        batches:
          type: integer
          description: Number of batches started so far.
        nodes:
          type: integer
          description: Number of selected nodes.
        counts:
          type: object
          propertyNames:
            $ref: '#/components/schemas/RolloutNodeState'
          additionalProperties:
            type: integer
          description: Number of nodes by state. Zero counts are omitted.
        failures:
          type: array
          items:
            $ref: '#/components/schemas/FailureGroup'
          description: Up to 10 causes of failure, most frequent first.
        rollback_id:
          type: string
          description: ID of the rollout that undoes this one, if it was rolled back.
        created_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
    RolloutKind:
      description: |-
        RolloutKind is what a rollout updates.

        * `app`: deploys a revision of an app
        * `agent`: upgrades the agent
      type: string
      enum:
        - app
        - agent
    RolloutNode:
      description: RolloutNode is the progress of a rollout on one node.
      type: object
      required:
        - node_id
        - node
        - state
      properties:
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        state:
          $ref: '#/components/schemas/RolloutNodeState'
        batch:
          type: integer
          description: Batch number, starting at 1. Omitted until the node's update
            starts.
        deployment_id:
          type: string
        message:
          type: string
          description: Progress, or why the node failed or was skipped.
    RolloutNodePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/RolloutNode'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    RolloutNodeState:
      description: |-
        RolloutNodeState is the state of a node in a rollout.

        * `pending`: waiting for its batch
        * `updating`: its command has no result yet
        * `succeeded`: running the revision
        * `failed`: the update failed or became unhealthy
        * `offline`: will be updated when it returns
        * `skipped`: no longer selected or eligible
      type: string
      enum:
        - pending
        - updating
        - succeeded
        - failed
        - offline
        - skipped
    RolloutPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Rollout'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    RolloutPolicy:
      description: RolloutPolicy controls how quickly a revision spreads across nodes.
      type: object
      properties:
        canary:
          type: integer
          minimum: 0
          description: 'Nodes in the first batch, at most max_parallel. Zero disables
            the canary, so the first batch is like any other. Default: 1.'
        max_parallel:
          type: string
          description: 'Nodes per batch: a number, or a percentage of the selected
            nodes, rounded up. Default: 10%.'
        max_failures:
          type: integer
          minimum: 0
          description: 'Number of failed nodes that triggers on_failure. A failed
            canary node always triggers it. Default: 1.'
        on_failure:
          $ref: '#/components/schemas/FailureAction'
          description: 'Default: pause.'
        min_healthy_s:
          type: integer
          minimum: 0
          maximum: 86400
          description: 'Seconds that a batch must stay healthy before the next one
            starts. Default: 10.'
    RolloutState:
      description: |-
        RolloutState is the lifecycle state of a rollout.

        * `running`: batches are being started
        * `paused`: stopped by an operator, failures or a restore
        * `completed`: finished; nodes that were left out are updated later
        * `failed`: every node failed
        * `rolled_back`: failures triggered an automatic rollback
        * `canceled`: canceled by an operator, or the app was removed
        * `superseded`: a newer rollout replaced it
      type: string
      enum:
        - running
        - paused
        - completed
        - failed
        - rolled_back
        - canceled
        - superseded
    RotatePasswordRequest:
      description: RotatePasswordRequest holds the parameters of RotateDatabasePassword.
      type: object
      properties:
        password:
          type: string
          description: 'Requires the admin scope. Default: a random password.'
      additionalProperties: false
    Route:
      description: Route sends the HTTP requests for a host and path to a service,
        or redirects them. See PROTOCOL.md, "Ingress".
      type: object
      required:
        - host
      properties:
        host:
          type: string
          description: DNS name in ASCII, such as shop.example.com or *.example.com,
            or an IPv4 address. Case and a trailing dot are ignored.
        path:
          type: string
          description: 'Path prefix. It matches whole segments, ignoring case, and
            the longest prefix wins. Default: /.'
        strip_path:
          type: boolean
          description: Remove the path prefix before forwarding or redirecting a request.
        port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'Port on which the service accepts plain HTTP. It need not
            be published. Default: the target of the service''s first TCP port. A
            service that runs as a process instead of a container can always omit
            it.'
        redirect:
          type: string
          description: Respond with a 308 redirect to this URL, with the request's
            path and query appended, instead of forwarding the request.
        tls:
          $ref: '#/components/schemas/TLSMode'
          description: 'Source of the host''s certificate. Default: custom if certificate
            is set, none for an IP address, internal for a private name such as *.localhost,
            and otherwise acme.'
        certificate:
          type: string
          description: Name of an uploaded certificate.
    RouteState:
      description: |-
        RouteState describes whether a route is being served.

        * `active`: Requests are forwarded or redirected.
        * `pending`: The proxy has not loaded the route.
        * `unavailable`: The service has no ready, reachable instance.
        * `failed`: The node rejected the route.
      type: string
      enum:
        - active
        - pending
        - unavailable
        - failed
    RouteSummary:
      description: RouteSummary is a route and its status across the nodes that should
        serve it.
      type: object
      required:
        - app
        - service
        - host
        - url
        - state
        - nodes
        - active_nodes
      properties:
        app:
          type: string
          description: App name.
        service:
          type: string
        host:
          type: string
          description: DNS name in ASCII, such as shop.example.com or *.example.com,
            or an IPv4 address. Case and a trailing dot are ignored.
        path:
          type: string
          description: 'Path prefix. It matches whole segments, ignoring case, and
            the longest prefix wins. Default: /.'
        strip_path:
          type: boolean
          description: Remove the path prefix before forwarding or redirecting a request.
        port:
          type: integer
          minimum: 0
          maximum: 65535
          description: 'Port on which the service accepts plain HTTP. It need not
            be published. Default: the target of the service''s first TCP port. A
            service that runs as a process instead of a container can always omit
            it.'
        redirect:
          type: string
          description: Respond with a 308 redirect to this URL, with the request's
            path and query appended, instead of forwarding the request.
        tls:
          $ref: '#/components/schemas/TLSMode'
          description: 'Source of the host''s certificate. Default: custom if certificate
            is set, none for an IP address, internal for a private name such as *.localhost,
            and otherwise acme.'
        certificate:
          type: string
          description: Name of an uploaded certificate.
        url:
          type: string
          description: URL of the route. It includes the port if the route's nodes
            listen on a nonstandard one. If gateways serve the route, it is the gateways'
            port.
        state:
          $ref: '#/components/schemas/RouteState'
          description: The worst state on any node, or pending if no node serves the
            route. A route is active only if the proxy is ready and, with TLS, has
            a valid certificate.
        message:
          type: string
          description: Why the route is not active, naming an affected node. For an
            active route, it names a node that is offline or that a gateway cannot
            use, if there is one.
        nodes:
          type: integer
          description: Number of nodes that have ingress enabled and serve the route,
            including gateways.
        active_nodes:
          type: integer
          description: Number of those nodes on which the route was last known to
            be active.
        gateways:
          type: integer
          description: Number of those nodes that are gateways and forward the route
            to other nodes.
        certificate_status:
          $ref: '#/components/schemas/CertificateStatus'
          description: Status of the certificate in the worst state on any node. If
            several have that state, the one that expires first is reported.
    RouteSummaryPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/RouteSummary'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    Runtime:
      description: |-
        Runtime identifies the driver that runs instances.

        * `docker`: Runs an image as a container.
        * `process`: Runs a command from an archive as a process on the node.
      type: string
      enum:
        - docker
        - process
    RuntimeHealth:
      description: RuntimeHealth describes whether a runtime can currently run instances.
      type: object
      required:
        - available
      properties:
        available:
          type: boolean
        reason:
          type: string
          description: 'Machine-readable reason for being unavailable: absent, forbidden,
            unresponsive, too_old, or refused (any other error). Truncated to 40 bytes.'
        message:
          type: string
          description: Human-readable explanation and remedy. Truncated to 4 KiB.
    SPAMode:
      description: |-
        SPAMode determines whether a static site is a single-page application.

        * `auto`: detect it from the built site
        * `yes`: serve index.html for unknown paths
        * `no`: return 404 for unknown paths
      type: string
      enum:
        - auto
        - yes
        - no
    Sample:
      description: Sample is the latest Metrics received from a node.
      type: object
      required:
        - taken_at
        - current
      properties:
        taken_at:
          type: string
          format: date-time
          description: Time at which the server received the sample.
        current:
          type: boolean
          description: False if the sample is older than twice its interval.
        node:
          $ref: '#/components/schemas/NodeMetrics'
        instances:
          type: array
          items:
            $ref: '#/components/schemas/InstanceMetrics'
          description: Per-instance usage. Omitted in node lists.
        omitted:
          type: integer
          description: Number of running instances that are not listed.
    Scope:
      description: |-
        Scope is the permission level of an operator token. Each scope includes the preceding ones.

        * `read`: view resources, but not secret values
        * `operate`: start, stop and restart apps, cancel commands, approve nodes
        * `deploy`: manage apps and files, send commands other than deploy
        * `admin`: manage tokens, secrets, SSH and host access, settings and the CA
      type: string
      enum:
        - read
        - operate
        - deploy
        - admin
    Secret:
      description: Secret is the metadata of a secret set. Values cannot be read back.
      type: object
      required:
        - id
        - name
        - version
        - values
        - created_at
        - updated_at
      properties:
        id:
          type: string
        name:
          type: string
        version:
          type: integer
          format: int64
          description: Incremented whenever the values change.
        as_user:
          type: string
          description: Local user allowed to read the set, in addition to root.
        nodes:
          type: array
          items:
            type: string
          maxItems: 200
          description: Node IDs or names; responses use names. Names are resolved
            when the selector is stored, so a later node with the same name does not
            match.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        all_nodes:
          type: boolean
          description: Selects all current and future nodes. Cannot be combined with
            nodes or labels.
        allowed_apps:
          type: array
          items:
            type: string
          description: Names of the apps that may use the set. Omitted if any app
            may.
        values:
          type: array
          items:
            $ref: '#/components/schemas/SecretValue'
          description: Metadata of each value, sorted by name.
        created_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
    SecretDelivery:
      description: SecretDelivery records that a node was sent a secret set for a
        deploy command.
      type: object
      required:
        - node_id
        - node
        - app
        - command_id
        - version
        - at
      properties:
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        app:
          type: string
          description: App name.
        command_id:
          type: string
        version:
          type: integer
          format: int64
          description: Version of the set that was sent.
        at:
          type: string
          format: date-time
    SecretDetails:
      description: SecretDetails is a secret set's metadata and usage.
      type: object
      required:
        - id
        - name
        - version
        - values
        - created_at
        - updated_at
        - assigned_nodes
        - assigned_count
        - apps
        - deliveries
        - reads
      properties:
        id:
          type: string
        name:
          type: string
        version:
          type: integer
          format: int64
          description: Incremented whenever the values change.
        as_user:
          type: string
          description: Local user allowed to read the set, in addition to root.
        nodes:
          type: array
          items:
            type: string
          maxItems: 200
          description: Node IDs or names; responses use names. Names are resolved
            when the selector is stored, so a later node with the same name does not
            match.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        all_nodes:
          type: boolean
          description: Selects all current and future nodes. Cannot be combined with
            nodes or labels.
        allowed_apps:
          type: array
          items:
            type: string
          description: Names of the apps that may use the set. Omitted if any app
            may.
        values:
          type: array
          items:
            $ref: '#/components/schemas/SecretValue'
          description: Metadata of each value, sorted by name.
        created_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
        assigned_nodes:
          type: array
          items:
            type: string
          description: Names of up to 200 active nodes that match the node selector.
        assigned_count:
          type: integer
          description: Total number of assigned nodes.
        apps:
          type: array
          items:
            type: string
          description: Names of the apps that use the set or are being deployed with
            it.
        deliveries:
          type: array
          items:
            $ref: '#/components/schemas/SecretDelivery'
          description: The 50 most recent deliveries to apps, newest first. Deliveries
            are retained for 30 days, up to 100 per node.
        reads:
          type: array
          items:
            $ref: '#/components/schemas/NodeSecretRead'
          description: The 50 most recent reads, newest first. Reads are retained
            for 30 days, up to 1000 per node.
    SecretKey:
      description: SecretKey is the identifier of the key that encrypts secrets at
        rest.
      type: object
      required:
        - id
      properties:
        id:
          type: string
          description: Opaque ID that reveals nothing about the key.
    SecretPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Secret'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    SecretValue:
      description: SecretValue is the metadata of one value in a secret set.
      type: object
      required:
        - name
        - version
        - size_bytes
      properties:
        name:
          type: string
        version:
          type: integer
          format: int64
          description: Version of the set in which this value last changed.
        size_bytes:
          type: integer
          format: int64
    SendCommandRequest:
      description: SendCommandRequest describes a command and its target node.
      type: object
      required:
        - node
        - kind
        - payload
      properties:
        node:
          type: string
          minLength: 1
          description: Node ID or name.
        kind:
          type: string
          minLength: 1
          description: Command kind. See PROTOCOL.md, "Command kinds".
        payload:
          description: Kind-specific payload, at most 256 KiB. Unknown fields are
            rejected.
        expires_in_s:
          type: integer
          minimum: 0
          maximum: 2592000
          description: 'Seconds until the command expires if not acked. Default: 900.
            Maximum: 30 days.'
        start_by:
          type: string
          format: date-time
          description: 'Latest time at which the agent may start the command. Default:
            no deadline.'
      additionalProperties: false
    SendCommandResponse:
      description: SendCommandResponse is the current state of the new command.
      type: object
      required:
        - id
        - node_id
        - node
        - seq
        - kind
        - payload
        - state
        - never_ran
        - created_at
        - expires_at
      properties:
        id:
          type: string
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        seq:
          type: integer
          format: int64
          description: Sequence number of the command. Increases per node.
        batch_id:
          type: string
          description: ID of the batch that created the command, if any.
        kind:
          type: string
        payload: {}
        state:
          $ref: '#/components/schemas/State'
        reason:
          type: string
          description: Machine-readable reason for the state. For an abandoned command,
            the text supplied by the operator.
        never_ran:
          type: boolean
          description: True only if the command is guaranteed not to have run.
        waiting_on:
          type: string
          description: Human-readable description of what an unfinished command is
            waiting for.
        node_offline_since:
          type: string
          format: date-time
          description: Last heartbeat of the node, if it is offline and the command
            is unfinished.
        queue_position:
          type: integer
          description: Position among the node's unacked commands, starting at 1.
            Omitted once acked.
        requested_by:
          type: string
          description: Name of the operator who requested the command.
        traceparent:
          type: string
          description: W3C traceparent of the command's span.
        created_at:
          type: string
          format: date-time
        expires_at:
          type: string
          format: date-time
        delivered_at:
          type: string
          format: date-time
        acked_at:
          type: string
          format: date-time
        ended_at:
          type: string
          format: date-time
        result:
          $ref: '#/components/schemas/Result'
          description: Result reported by the agent. A lost or abandoned command may
            have a late result.
    Server:
      description: Server describes one server process.
      type: object
      required:
        - id
        - name
        - version
        - state
        - leader
        - notifications_connected
        - started_at
        - last_seen_at
      properties:
        id:
          type: string
          description: Random ID that changes with each start.
        name:
          type: string
          description: Value of --server-name, or the host name.
        version:
          type: string
        state:
          $ref: '#/components/schemas/ServerState'
        leader:
          type: boolean
          description: Whether the server runs the fleet's background jobs, such as
            rollouts.
        notifications_connected:
          type: boolean
          description: Whether the server receives the database notifications of other
            servers. Without them it still works, but more slowly.
        started_at:
          type: string
          format: date-time
        last_seen_at:
          type: string
          format: date-time
        warnings:
          type: array
          items:
            type: string
          description: How the server's version, clock or settings differ from the
            leader's.
    ServerPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Server'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    ServerState:
      description: |-
        ServerState is the state of a Server.

        * `draining`: shutting down, but still serving requests
        * `stopped`: shut down gracefully
        * `offline`: crashed, frozen or cut off from the database
      type: string
      enum:
        - online
        - draining
        - stopped
        - offline
    Service:
      description: Service is one image or process and its settings. Exactly one of
        image, build and archive must be set. Defaults are those of Docker Compose
        unless noted.
      type: object
      properties:
        image:
          type: string
          maxLength: 255
          description: Container image reference, such as registry/name:tag.
        build:
          $ref: '#/components/schemas/BuildSpec'
          description: How to build the image from source.
        archive:
          $ref: '#/components/schemas/Archive'
          description: Uploaded archive to extract and run as a process.
        platform:
          type: string
          description: 'Image platform, such as linux/amd64. Default: the node''s.'
        pull_policy:
          $ref: '#/components/schemas/PullPolicy'
          description: 'Default: resolve the tag on each deploy, and fall back to
            the node''s cached image if the registry cannot supply it.'
        entrypoint:
          type: array
          items:
            type: string
          description: Overrides the image's entrypoint. An empty list clears it.
        command:
          type: array
          items:
            type: string
          description: Overrides the image's command. Required with an archive.
        env:
          type: object
          additionalProperties:
            type: string
          description: Environment variables.
        node_env:
          type: object
          additionalProperties:
            type: string
          description: 'Up to 64 environment variables whose values come from the
            node. Each maps to a source: name, id or labels.KEY. They override env.
            A node that lacks one of the labels is not eligible for the app.'
        secrets:
          type: array
          items:
            type: string
          description: Names of up to 20 secret sets to inject as environment variables.
            Later sets override earlier ones, and all of them override env and node_env.
        databases:
          type: array
          items:
            type: string
          description: Names of up to 8 managed databases to link to. Each sets an
            environment variable named after the database, such as DATABASE_URL_MY_DB
            for my-db. The first also sets DATABASE_URL, PGHOST, PGPORT, PGDATABASE,
            PGUSER and PGPASSWORD. These override all other variables.
        replicas:
          type: integer
          minimum: 0
          maximum: 100
          description: 'Instances per node. Default: 1.'
        job:
          type: boolean
          description: Run to completion instead of continuously. A deploy runs a
            completed job again only if its configuration has changed. Implied if
            another service depends on this one with service_completed_successfully.
        depends_on:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/Dependency'
          description: Services to wait for before starting, by name.
        ports:
          type: array
          items:
            $ref: '#/components/schemas/Port'
        mounts:
          type: array
          items:
            $ref: '#/components/schemas/Mount'
        routes:
          type: array
          items:
            $ref: '#/components/schemas/Route'
          description: Hosts and paths at which nodes with ingress enabled serve the
            service.
        networks:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/NetworkAttachment'
          description: 'Networks to join, by key. Default: the app''s `default` network.'
        health_check:
          $ref: '#/components/schemas/HealthCheck'
          description: Overrides the image's health check.
        readiness:
          $ref: '#/components/schemas/Readiness'
          description: 'Probe run by the agent. Default: when an instance starts,
            it must accept a connection on one of the ports that its routes use or,
            if it has no routes, on one of its published TCP ports.'
        min_ready_s:
          type: integer
          minimum: 0
          maximum: 240
          description: 'Seconds that a new instance must stay up. Default: 3 if it
            has no health check or probe, and otherwise 0.'
        ready_timeout_s:
          type: integer
          minimum: 0
          maximum: 3600
          description: 'Seconds allowed for becoming ready or, for a job, completing.
            Default: 900 for a job; otherwise 300, or as long as the health check
            is `starting`.'
        restart:
          $ref: '#/components/schemas/RestartPolicy'
          description: 'Default: no.'
        max_restarts:
          type: integer
          minimum: 0
          description: 'Restart limit for on-failure. Default: unlimited.'
        update_order:
          $ref: '#/components/schemas/UpdateOrder'
          description: 'Default: stop-first. A routed service defaults to start-first
            unless it has a writable mount, a published port, a shared network namespace,
            a static address or a container name.'
        drain_timeout_s:
          type: integer
          minimum: 0
          maximum: 1800
          description: 'Seconds to wait for routed requests to finish before stopping
            an instance. Default: 30 if its replacement is already serving, and otherwise
            5.'
        stop_signal:
          type: string
          description: 'Signal that requests a graceful stop. Default: the image''s,
            or SIGTERM.'
        stop_grace_period_s:
          type: integer
          minimum: 0
          maximum: 1800
          description: 'Seconds between the stop signal and SIGKILL. Default: 10.'
        resources:
          $ref: '#/components/schemas/Resources'
        container:
          $ref: '#/components/schemas/ContainerOptions'
          description: Settings that are passed to the container engine.
    ServiceAction:
      description: |-
        ServiceAction is what a deploy does to a service.

        * `create`: the service is new
        * `replace`: its instances are recreated
        * `restart`: it restarts because a dependency is replaced
        * `start`: it is unchanged but not running
        * `scale`: only the number of replicas changes
        * `remove`: its instances are removed; volumes remain
        * `unchanged`: its instances are left alone
      type: string
      enum:
        - create
        - replace
        - restart
        - start
        - scale
        - remove
        - unchanged
    ServicePlan:
      description: ServicePlan describes the effect of a deploy on one service.
      type: object
      required:
        - name
        - action
      properties:
        name:
          type: string
        action:
          $ref: '#/components/schemas/ServiceAction'
        image:
          type: string
          description: Image reference, with @DIGEST if the server resolved it.
        resolved_on_node:
          type: boolean
          description: Each node resolves the image tag itself, and replaces the service's
            instances if the tag now refers to a different image.
        build:
          type: boolean
          description: The image is built first, and the service is replaced if the
            image changes.
        mirror:
          type: boolean
          description: The image is first copied into the built-in registry.
        job:
          type: boolean
        downtime:
          type: boolean
          description: Whether a running service will be briefly unavailable.
        requests_wait:
          type: boolean
          description: Whether the service has routes and will be briefly unavailable.
            The proxy then makes requests wait for a new instance, for up to the node's
            retry timeout.
        stop_first_reason:
          type: string
          description: The setting that forces a routed service to stop before its
            replacement starts, such as "a writable mount".
        added_routes:
          type: array
          items:
            type: string
          description: Host and path of each route that the service gains on any node.
        removed_routes:
          type: array
          items:
            type: string
          description: Host and path of each route that the service loses on any node.
        databases:
          type: array
          items:
            type: string
          description: Names of the managed databases that the service links to.
        public_ports:
          type: array
          items:
            $ref: '#/components/schemas/Port'
          description: Ports published on an address other than loopback.
    ServicesPayload:
      description: ServicesPayload is the payload of a start, stop or restart command.
      type: object
      required:
        - app_id
        - app
      properties:
        app_id:
          type: string
        app:
          type: string
          description: App name.
        services:
          type: array
          items:
            type: string
          description: 'Service names. Default: all services, except completed jobs.'
    Session:
      description: Session is a browser's sign-in to the console, without its secret.
      type: object
      required:
        - id
        - name
        - actor_id
        - scope
        - method
        - address
        - user_agent
        - created_at
        - expires_at
        - current
      properties:
        id:
          type: string
        name:
          type: string
          description: Name of the operator token or OpenID Connect user, as it appears
            in the audit log.
        actor_id:
          type: string
          description: ID of the operator token or user, as it appears in the audit
            log.
        scope:
          $ref: '#/components/schemas/Scope'
        apps:
          type: array
          items:
            type: string
          description: Names of the apps that the session is limited to. Omitted if
            there is no limit.
        method:
          type: string
          description: 'How the session started: "token", "link" or "oidc".'
        address:
          type: string
          description: Client address at sign-in.
        user_agent:
          type: string
          description: User-Agent header at sign-in.
        created_at:
          type: string
          format: date-time
        expires_at:
          type: string
          format: date-time
        current:
          type: boolean
          description: Whether this session made the request.
    SessionPage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Session'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    SetSecretRequest:
      description: SetSecretRequest describes changes to a secret set. Omitted fields
        and values are left unchanged, because clients cannot read values back to
        resend them.
      type: object
      properties:
        values:
          type: object
          additionalProperties:
            type: string
          maxProperties: 200
          description: Values to set, by environment variable name. Each must be at
            most 64 KiB of UTF-8 without NUL. A set holds up to 200.
        unset:
          type: array
          items:
            type: string
          description: Names of values to delete.
        node_selector:
          $ref: '#/components/schemas/NodeSelector'
          description: Replaces the nodes that receive the set for `beckon-agent run`.
            An empty selector makes the set available to apps only.
        as_user:
          type: string
          description: Local user allowed to read the set, in addition to root. An
            empty string restricts it to root.
        allowed_apps:
          type: array
          items:
            type: string
          description: Replaces the names of the apps that may use the set. An empty
            list allows any app.
      additionalProperties: false
    SetSecretResponse:
      description: SetSecretResponse is the metadata of the stored secret set.
      type: object
      required:
        - id
        - name
        - version
        - values
        - created_at
        - updated_at
      properties:
        id:
          type: string
        name:
          type: string
        version:
          type: integer
          format: int64
          description: Incremented whenever the values change.
        as_user:
          type: string
          description: Local user allowed to read the set, in addition to root.
        nodes:
          type: array
          items:
            type: string
          maxItems: 200
          description: Node IDs or names; responses use names. Names are resolved
            when the selector is stored, so a later node with the same name does not
            match.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        all_nodes:
          type: boolean
          description: Selects all current and future nodes. Cannot be combined with
            nodes or labels.
        allowed_apps:
          type: array
          items:
            type: string
          description: Names of the apps that may use the set. Omitted if any app
            may.
        values:
          type: array
          items:
            $ref: '#/components/schemas/SecretValue'
          description: Metadata of each value, sorted by name.
        created_at:
          type: string
          format: date-time
        updated_at:
          type: string
          format: date-time
        apps:
          type: array
          items:
            type: string
          description: Names of the apps that use the set. They get changes on their
            next deploy.
    Settings:
      description: Settings are the agent options that operators control. Per-node
        settings override the fleet-wide ones field by field.
      type: object
      properties:
        tier:
          type: integer
          minimum: 0
          maximum: 3
          description: 'Highest privilege level that the server has on the node: 0
            (read-only) to 3 (full control). It can lower, but never raise, the level
            chosen when the node joined.'
        log_level:
          $ref: '#/components/schemas/LogLevel'
          description: 'Agent log level. Default: info.'
        metrics_interval_s:
          type: integer
          minimum: 0
          maximum: 3600
          description: 'Seconds between metrics samples, 10 to 3600. Default (also
            for 0): 30.'
        servers:
          type: array
          items:
            type: string
          maxItems: 8
          description: HTTPS URLs of the agent listener in failover order, without
            a trailing slash.
        paused_collectors:
          type: array
          items:
            $ref: '#/components/schemas/Collector'
          description: Inventory collectors that do not run. Only for a Kubernetes
            cluster.
        excluded_namespaces:
          type: array
          items:
            type: string
          maxItems: 256
          description: Namespaces to omit from the inventory. Only for a Kubernetes
            cluster.
    SignInLink:
      description: SignInLink is a new sign-in link.
      type: object
      required:
        - code
        - expires_at
      properties:
        code:
          type: string
          description: Secret (`bkn_link_…`). It cannot be retrieved later.
        url:
          type: string
          description: Link to open. Omitted if the server has no public URL; then
            append "/sign-in/link#" and the code to the URL of the operator API.
        expires_at:
          type: string
          format: date-time
    StageCARequest:
      description: StageCARequest is empty.
      type: object
      additionalProperties: false
    State:
      description: |-
        State is the lifecycle state of a command. New states may be added, so clients and the database schema must tolerate unknown values.

        * `queued`: waiting to be fetched
        * `delivered`: fetched but not acked
        * `acked`: permitted to run
        * `succeeded`: ran successfully
        * `failed`: ran and failed
        * `rejected`: refused by the agent; never ran
        * `superseded`: replaced by a newer command; had no effect
        * `expired`: not acked in time; never ran
        * `canceled`: canceled before the ack; never ran
        * `lost`: the outcome cannot be determined
        * `abandoned`: an operator stopped waiting for the result
      type: string
      enum:
        - queued
        - delivered
        - acked
        - succeeded
        - failed
        - rejected
        - superseded
        - expired
        - canceled
        - lost
        - abandoned
    StateHealth:
      description: StateHealth reports whether the agent can write to its state directory.
        Commands cannot run unless the agent can record them there first.
      type: object
      required:
        - writable
      properties:
        writable:
          type: boolean
        message:
          type: string
          description: the write error, if not writable
    Status:
      description: Status is a summary of the server and the fleet.
      type: object
      required:
        - version
        - protocol_min
        - protocol_max
        - started_at
        - server_time
        - agent_url
        - ca_sha256
        - nodes
        - by_transport
        - heartbeat_interval_s
        - awaiting_approval
        - deployments
        - orphans
        - commands
      properties:
        version:
          type: string
          description: Server version.
        protocol_min:
          type: integer
        protocol_max:
          type: integer
        started_at:
          type: string
          format: date-time
        server_time:
          type: string
          format: date-time
        agent_url:
          type: string
          description: Advertised URL of the agent listener.
        ca_sha256:
          type: string
          description: SHA-256 fingerprint of the fleet CA, in hex.
        nodes:
          type: object
          propertyNames:
            $ref: '#/components/schemas/Presence'
          additionalProperties:
            type: integer
          description: Number of active nodes that are online, offline or unknown.
        by_transport:
          type: object
          additionalProperties:
            type: integer
          description: 'Number of online nodes by how they are notified of new work:
            stream, long_poll or interval.'
        heartbeat_interval_s:
          type: integer
          description: Seconds between heartbeats. It grows with the size of the fleet,
            unless it is set with --heartbeat-interval.
        awaiting_approval:
          type: integer
          description: Number of nodes awaiting approval.
        deployments:
          type: object
          propertyNames:
            $ref: '#/components/schemas/DeploymentState'
          additionalProperties:
            type: integer
          description: Number of current deployments by state.
        orphans:
          type: integer
          description: 'Number of orphans: deployments on nodes that the server has
            no record of.'
        commands:
          type: object
          propertyNames:
            $ref: '#/components/schemas/State'
          additionalProperties:
            type: integer
          description: Number of unfinished commands by state.
        fleet_paused_at:
          type: string
          format: date-time
          description: When automatic changes were paused because the server was restored
            from a backup. Omitted after ResumeFleet.
    Subject:
      description: Subject identifies the data that a backup, schedule or operation
        applies to.
      type: object
      required:
        - type
      properties:
        type:
          $ref: '#/components/schemas/SubjectType'
        database_id:
          type: string
        database:
          type: string
          description: Database name.
        app:
          type: string
          description: Name of the app that owns the volume.
        volume:
          type: string
          description: Key that identifies the volume within the app. See VolumeStatus.
        node_id:
          type: string
        node:
          type: string
          description: Node name.
    SubjectType:
      description: |-
        SubjectType is the kind of data that a Subject refers to.

        * `server`: The Beckon server's own database, keys and uploads.
      type: string
      enum:
        - database
        - volume
        - server
    Subnet:
      description: Subnet is an address pool of a network.
      type: object
      required:
        - cidr
      properties:
        cidr:
          type: string
        gateway:
          type: string
        ip_range:
          type: string
          description: Range from which to allocate container addresses, in CIDR notation.
        aux_addresses:
          type: object
          additionalProperties:
            type: string
          description: Reserved addresses, by host name.
    SyncRoutesPayload:
      description: SyncRoutesPayload is empty.
      type: object
    SyncRoutesResult:
      description: SyncRoutesResult is the result of a sync_routes command.
      type: object
      required:
        - routes
        - failed
        - reloaded
      properties:
        routes:
          type: integer
          description: Number of routes that the proxy has loaded.
        failed:
          type: integer
          description: Number of routes that the node rejected.
        reloaded:
          type: boolean
          description: Whether the proxy had to reload its configuration.
    TLSMode:
      description: |-
        TLSMode determines how a host gets its certificate. In every mode except `none`, HTTP requests are redirected to HTTPS.

        * `acme`: From an ACME server, by default Let's Encrypt.
        * `internal`: From a private CA on the node.
        * `custom`: Uploaded by an operator.
        * `none`: Plain HTTP only.
      type: string
      enum:
        - acme
        - internal
        - custom
        - none
    Transfer:
      description: A Transfer is a temporary file that the server passes between an
        operator and a node, such as a database dump that is being imported or exported.
      type: object
      required:
        - id
        - size_bytes
        - complete
      properties:
        id:
          type: string
        size_bytes:
          type: integer
          format: int64
          description: Bytes stored so far, which is the offset of the next chunk.
        complete:
          type: boolean
          description: A complete transfer cannot be changed.
        sha256:
          type: string
          description: SHA-256 of a complete transfer, in lowercase hex.
        expires_at:
          type: string
          format: date-time
    TransportStatus:
      description: TransportStatus describes how an agent is notified of new work.
      type: object
      required:
        - transport
      properties:
        transport:
          type: string
          description: One of stream (server-sent events), long_poll, or interval
            (heartbeat responses only).
        reason:
          type: string
          description: Human-readable reason for falling back from a preferred transport.
        since:
          type: string
          format: date-time
          description: Time at which the agent switched to this transport.
    TrustDocument:
      description: TrustDocument lists the fleet's public keys. The signature of its
        envelope uses the domain separation tag beckon-trust:v1.
      type: object
      required:
        - generation
        - cas
        - signing_certificates
        - sealing_keys
        - server_time
      properties:
        generation:
          type: integer
          format: int64
          description: Increases whenever the trusted keys change. Agents receive
            it as `cursors.trust`.
        cas:
          type: array
          items:
            type: string
          description: PEM-encoded CA certificates, newest first.
        signing_certificates:
          type: array
          items:
            type: string
          description: PEM-encoded certificates of the signing keys, each issued by
            one of the CAs.
        sealing_keys:
          type: array
          items:
            type: string
            contentEncoding: base64
          description: X25519 public keys (32 bytes each) for encrypting data to the
            server, current key first.
        cross_certificates:
          type: array
          items:
            type: string
          description: PEM-encoded certificates in which the previous CA certifies
            the new CA's key. Set only during a rotation.
        nonce:
          type: string
          description: Nonce from the request.
        server_time:
          type: string
          format: date-time
    Ulimit:
      description: Ulimit is a process resource limit. The value -1 means unlimited.
      type: object
      required:
        - soft
        - hard
      properties:
        soft:
          type: integer
          format: int64
        hard:
          type: integer
          format: int64
    UpdateAlertRuleRequest:
      description: UpdateAlertRuleRequest holds the settings to change. Omitted fields
        keep their values.
      type: object
      properties:
        enabled:
          type: boolean
        delay_s:
          type: integer
          minimum: 0
          maximum: 86400
          description: Seconds that a problem must last before an alert fires.
        threshold_percent:
          type: integer
          minimum: 10
          maximum: 99
          description: Only for rules that have a threshold.
      additionalProperties: false
    UpdateAppEnvRequest:
      description: UpdateAppEnvRequest lists the variables to change.
      type: object
      properties:
        service:
          type: string
          description: Required if the app has more than one service.
        set:
          type: object
          additionalProperties:
            type: string
          description: Variables to add or change.
        unset:
          type: array
          items:
            type: string
          description: Names of variables to delete.
      additionalProperties: false
    UpdateClusterRequest:
      description: UpdateClusterRequest holds changes to a cluster's scope. Settings
        that it does not mention stay unchanged.
      type: object
      properties:
        tier:
          type: integer
          minimum: 0
          maximum: 2
          description: New access tier.
        pause:
          type: array
          items:
            $ref: '#/components/schemas/Collector'
          description: Collectors to pause.
        resume:
          type: array
          items:
            $ref: '#/components/schemas/Collector'
          description: Collectors to resume.
        exclude_namespaces:
          type: array
          items:
            type: string
          maxItems: 256
          description: Namespaces to exclude.
        include_namespaces:
          type: array
          items:
            type: string
          maxItems: 256
          description: Namespaces to stop excluding.
      additionalProperties: false
    UpdateDatabaseRequest:
      description: UpdateDatabaseRequest holds the settings to change. Omitted ones
        are retained.
      type: object
      properties:
        storage_bytes:
          type: integer
          format: int64
        mem_bytes:
          type: integer
          format: int64
        allowed_apps:
          type: array
          items:
            type: string
          description: Replaces the list of apps that may link to the database. Requires
            the admin scope.
      additionalProperties: false
    UpdateNodeRequest:
      description: UpdateNodeRequest describes changes to a node. Omitted fields are
        unchanged.
      type: object
      properties:
        name:
          type: string
          description: New name.
        set_labels:
          $ref: '#/components/schemas/Labels'
          description: Labels to add or change.
        unset_labels:
          type: array
          items:
            type: string
          description: Keys of labels to delete. Keys that the node does not have
            are ignored.
        availability:
          $ref: '#/components/schemas/Availability'
        dry_run:
          type: boolean
          description: Report the effect without changing anything.
      additionalProperties: false
    UpdateOrder:
      description: |-
        UpdateOrder determines whether old and new instances of a service overlap.

        * `stop-first`: Stop the old instance before starting the new one.
        * `start-first`: Stop the old instance once the new one is ready.
      type: string
      enum:
        - stop-first
        - start-first
    UpgradeAgentsRequest:
      description: UpgradeAgentsRequest selects a release and the nodes to upgrade.
      type: object
      required:
        - version
      properties:
        nodes:
          type: array
          items:
            type: string
          maxItems: 200
          description: Node IDs or names; responses use names. Names are resolved
            when the selector is stored, so a later node with the same name does not
            match.
        labels:
          $ref: '#/components/schemas/Labels'
          description: Selects every active node that has all of these labels.
        all_nodes:
          type: boolean
          description: Selects all current and future nodes. Cannot be combined with
            nodes or labels.
        version:
          type: string
          description: Version of a release. A leading "v" is ignored.
        rollout:
          $ref: '#/components/schemas/RolloutPolicy'
          description: The only supported on_failure is pause, because a node whose
            upgrade fails reverts to its previous version by itself.
        dry_run:
          type: boolean
          description: Return the plan without upgrading.
      additionalProperties: false
    UpgradeAgentsResponse:
      description: UpgradeAgentsResponse is the plan of an upgrade and the rollout
        that carries it out.
      type: object
      required:
        - version
        - upgrading
        - offline
        - up_to_date
      properties:
        version:
          type: string
        upgrading:
          type: integer
          description: Number of nodes to upgrade, including those that are offline.
        offline:
          type: integer
          description: Number of the nodes to upgrade that are offline.
        up_to_date:
          type: integer
          description: Number of selected nodes that already run the version.
        skipped:
          type: array
          items:
            $ref: '#/components/schemas/FailureGroup'
          description: Selected nodes that cannot be upgraded, grouped by reason.
        rollout:
          $ref: '#/components/schemas/Rollout'
          description: Omitted for a dry run, and if no node needs an upgrade.
    UpgradeState:
      description: |-
        UpgradeState is the state of an upgrade request on one node.

        * `pending`: the agent has not reported yet
        * `downloading`: downloading and checking the binary
        * `waiting`: waiting for running commands to finish
        * `trial`: the new version runs but is not yet confirmed
        * `succeeded`: the new version is confirmed
        * `failed`: the agent did not switch
        * `rolled_back`: the agent switched, then reverted to the previous version
      type: string
      enum:
        - pending
        - downloading
        - waiting
        - trial
        - succeeded
        - failed
        - rolled_back
    UploadBackupPayload:
      description: UploadBackupPayload is the payload of a backup.upload or db.export
        command.
      type: object
      required:
        - backup_id
        - transfer_id
        - recipient
      properties:
        backup_id:
          type: string
        transfer_id:
          type: string
        recipient:
          type: string
          description: Public key (an age recipient) with which to encrypt the file.
    Volume:
      description: Volume is a volume as last reported by its node.
      type: object
      required:
        - id
        - node_id
        - node
        - app
        - key
        - location
        - in_use
        - reported_at
      properties:
        id:
          type: string
        node_id:
          type: string
        node:
          type: string
          description: Node name.
        app:
          type: string
          description: App name. The app may have been removed.
        key:
          type: string
          description: 'Unique within the app: the key of a named volume, SERVICE.REPLICA:/TARGET
            for an anonymous one, ./PATH for a writable file mount, or `process:data`
            for the data directory of a process app.'
        location:
          type: string
          description: Volume name in the engine, or path on the node.
        size_bytes:
          type: integer
          format: int64
          description: Omitted if not measured.
        in_use:
          type: boolean
          description: Whether a deployed service, running or not, mounts the volume.
        reported_at:
          type: string
          format: date-time
    VolumeBackupPayload:
      description: VolumeBackupPayload is the payload of a volume.backup command.
      type: object
      required:
        - app
        - volume
        - backup_id
      properties:
        app:
          type: string
          description: App name.
        volume:
          type: string
          description: Key that identifies the volume within the app. See VolumeStatus.
        backup_id:
          type: string
        live:
          type: boolean
          description: Do not stop the services that mount the volume.
    VolumePage:
      description: Page is one page of a list. It may hold fewer items than the limit
        even when more follow.
      type: object
      required:
        - items
      properties:
        items:
          type: array
          items:
            $ref: '#/components/schemas/Volume'
        next:
          type: string
          description: Cursor to pass as the after parameter. Omitted on the last
            page.
    VolumeRestorePayload:
      description: VolumeRestorePayload is the payload of a volume.restore or volume.verify
        command.
      type: object
      required:
        - app
        - volume
        - source
      properties:
        app:
          type: string
          description: App name.
        volume:
          type: string
          description: Key that identifies the volume within the app. See VolumeStatus.
        source:
          $ref: '#/components/schemas/BackupSource'
        safety_backup_id:
          type: string
          description: ID for a backup of the current contents, which is taken first
            if the volume exists. If that backup fails, nothing is replaced.
    VolumeSpec:
      description: VolumeSpec declares a named volume. Setting name, external, driver_opts
        or a driver other than local counts as host access, which requires the admin
        scope.
      type: object
      properties:
        name:
          type: string
          description: 'Name in the engine. Default: derived from the app name and
            the key.'
        external:
          type: boolean
          description: The volume must already exist. Beckon never creates or deletes
            it.
        driver:
          type: string
        driver_opts:
          type: object
          additionalProperties:
            type: string
        labels:
          type: object
          additionalProperties:
            type: string
    Webhook:
      description: A Webhook redeploys an app when one of its git repositories receives
        a push.
      type: object
      required:
        - id
        - app
        - url
        - updated_at
      properties:
        id:
          type: string
        app:
          type: string
        url:
          type: string
          description: Where the git host sends its requests. It is only a path if
            the server has no public URL.
        allow_host_access:
          type: boolean
          description: Whether a push may deploy a spec that has host access, such
            as a bind mount or a privileged container.
        created_by:
          type: string
        updated_at:
          type: string
          format: date-time
        last_delivery:
          $ref: '#/components/schemas/WebhookDelivery'
          description: The latest request with a valid signature.
    WebhookDelivery:
      description: WebhookDelivery is the outcome of a request from a git host.
      type: object
      required:
        - message
        - received_at
      properties:
        build_id:
          type: string
          description: The build that the push started. Omitted if the push was ignored
            or refused.
        message:
          type: string
          description: What happened, such as why the request was ignored.
        received_at:
          type: string
          format: date-time
