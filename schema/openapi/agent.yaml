openapi: 3.1.0
info:
  title: Beckon Agent API
  version: "1"
  summary: Generated from package api by `make generate`. Do not edit.
  description: |-
    The API that agents call, served over TLS 1.3 with a certificate from the fleet CA. This document defines the routes and types; PROTOCOL.md specifies the behavior.

    The server ignores unknown request fields. Field names are case-sensitive, and duplicates are rejected. Newer servers may add response fields and enum values. Unknown values are omitted, never null. String length limits are in bytes. JSON bodies are limited to 1 MiB, and requests may use `Content-Encoding: gzip`.

    Errors are RFC 9457 problem documents with a `code`; `type` links to an explanation. A response in any other format comes from an intermediary, such as a proxy, and does not mean that the server rejected the request.
  license:
    name: Apache 2.0
    identifier: Apache-2.0
servers:
  - url: https://{host}
    description: Agent listener
    variables:
      host:
        default: beckon.example.com:8443
        description: Address at which nodes reach the server.
security:
  - nodeCertificate: []
paths:
  /agent/v1/trust:
    get:
      operationId: GetTrust
      tags:
        - trust
      summary: Returns the fleet's CAs, signing keys and encryption keys
      description: GetTrust returns the fleet's CAs, signing keys and encryption keys.
        The response is an envelope containing a TrustDocument. It requires no credentials
        and can be verified with only the fingerprint of the fleet CA. See PROTOCOL.md,
        "Trust document".
      security: []
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: nonce
          in: query
          description: Random letters, digits, "-" or "_". The signed document echoes
            the nonce to prove that it is fresh.
          schema:
            type: string
            maxLength: 64
      responses:
        "200":
          description: 'OK: a JSON document signed by the server'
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
                $ref: '#/components/schemas/Envelope'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
  /agent/v1/join:
    post:
      operationId: Join
      tags:
        - join
      summary: Enrolls a machine as a node
      description: Join enrolls a machine as a node. It is authenticated by the join
        token rather than a client certificate. The token is consumed atomically with
        the enrollment. See PROTOCOL.md, "Join".
      security: []
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/JoinRequest'
      responses:
        "201":
          description: 'Created: the identity of the new node'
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
                $ref: '#/components/schemas/JoinResponse'
        "400":
          $ref: '#/components/responses/Problem400.csr_invalid.invalid'
        "401":
          $ref: '#/components/responses/Problem401.node_unknown.token_expired.token_invalid'
        "403":
          $ref: '#/components/responses/Problem403.approval_required.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.machine_already_enrolled.token_used.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/renew:
    post:
      operationId: Renew
      tags:
        - renew
      summary: Issues a node certificate for a new key
      description: Renew issues a node certificate for a new key. It is the only endpoint
        that accepts an expired certificate, for up to 7 days after expiry. It is
        available in every protocol version. See PROTOCOL.md, "Certificate renewal".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RenewRequest'
      responses:
        "200":
          description: 'OK: the new certificate'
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
                $ref: '#/components/schemas/RenewResponse'
        "400":
          $ref: '#/components/responses/Problem400.csr_invalid.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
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
  /agent/v1/leave:
    post:
      operationId: Leave
      tags:
        - leave
      summary: Permanently removes the calling node from the fleet
      description: Leave permanently removes the calling node from the fleet. Unless
        forced, it fails with workloads_running while deployments may have instances
        on the node. See PROTOCOL.md, "Leave".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: force
          in: query
          description: Leave even if deployments remain. They are marked as failed.
          schema:
            type: boolean
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/LeaveRequest'
      responses:
        "200":
          description: 'OK: the node''s new status'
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
                $ref: '#/components/schemas/LeaveResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.workloads_running'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/heartbeat:
    post:
      operationId: Heartbeat
      tags:
        - heartbeat
      summary: Reports a node's liveness, capacity and status
      description: Heartbeat reports a node's liveness, capacity and status. Malformed
        JSON, duplicate JSON field names or invalid capacity fields (`cpu_cores`,
        `mem_bytes` and `disk_bytes`) cause a 400. Any other invalid field is dropped
        and listed in the response's warnings. See PROTOCOL.md, "Heartbeat".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/HeartbeatRequest'
      responses:
        "200":
          description: 'OK: holds the node''s cursors (the current versions of the
            resources that it syncs) and the time until the next heartbeat'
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
                $ref: '#/components/schemas/HeartbeatResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/cursors:
    get:
      operationId: GetCursors
      tags:
        - cursors
      summary: Long-polls for cursor changes
      description: GetCursors long-polls for cursor changes. It responds as soon as
        the ETag differs from If-None-Match, or with 304 when the wait times out.
        See PROTOCOL.md, "Long polling".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: wait
          in: query
          description: 'Seconds to wait for a change. Default: 0.'
          schema:
            type: integer
            minimum: 0
            maximum: 60
        - name: If-None-Match
          in: header
          description: ETag of the last response.
          schema:
            type: string
      responses:
        "200":
          description: 'OK: the node''s current cursors'
          headers:
            X-Protocol-Min:
              $ref: '#/components/headers/X-Protocol-Min'
            X-Protocol-Max:
              $ref: '#/components/headers/X-Protocol-Max'
            X-Request-Id:
              $ref: '#/components/headers/X-Request-Id'
            ETag:
              $ref: '#/components/headers/ETag'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CursorsResponse'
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/stream:
    get:
      operationId: Stream
      tags:
        - stream
      summary: Opens the server-sent event stream that notifies a node of new work
      description: Stream opens the server-sent event stream that notifies a node
        of new work. Events never carry commands or secrets, so a lost event only
        adds latency. See PROTOCOL.md, "Event stream".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
            text/event-stream:
              schema:
                type: string
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/probe:
    get:
      operationId: ProbeStream
      tags:
        - probe
      summary: Returns a test event stream with a chosen delay and duration
      description: ProbeStream returns a test event stream with a chosen delay and
        duration. Agents use it to detect proxies that buffer streams or time out
        slow responses. See PROTOCOL.md, "Network diagnostics".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: delay_s
          in: query
          description: 'Seconds to wait before starting the response. Default: 0.'
          schema:
            type: integer
            minimum: 0
            maximum: 60
        - name: duration_s
          in: query
          description: 'Seconds to hold the stream open once started. Default: 0.'
          schema:
            type: integer
            minimum: 0
            maximum: 60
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
            text/event-stream:
              schema:
                type: string
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/diagnosis:
    post:
      operationId: PostDiagnosis
      tags:
        - diagnosis
      summary: Stores the calling node's diagnosis, replacing the previous one
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DiagnosisRequest'
      responses:
        "200":
          description: 'OK: an empty object confirming that the diagnosis was stored'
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
                $ref: '#/components/schemas/DiagnosisResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/config:
    get:
      operationId: GetConfig
      tags:
        - config
      summary: Returns the calling node's configuration
      description: GetConfig returns the calling node's configuration. The response
        is a signed envelope containing a Config. Each response has a higher sequence
        number (seq) than the previous one, so the agent can detect replays. Nodes
        that are awaiting approval may also call this endpoint, so that they receive
        new server addresses. See PROTOCOL.md, "Configuration".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: after
          in: query
          description: Sequence number (seq) of the last document of this type that
            the agent accepted. The response has a higher seq even if the server's
            clock has moved backward.
          schema:
            type: integer
            format: int64
            minimum: 0
            maximum: 9007199254740990
      responses:
        "200":
          description: 'OK: a JSON document signed by the server'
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
                $ref: '#/components/schemas/Envelope'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/commands:
    get:
      operationId: FetchCommands
      tags:
        - commands
      summary: Returns the calling node's unexpired, unacked commands in seq order
      description: FetchCommands returns the calling node's unexpired, unacked commands
        in seq order. It marks the returned commands as delivered. See PROTOCOL.md,
        "Fetch".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: after
          in: query
          description: 'Return only commands with a higher seq. Default: 0.'
          schema:
            type: integer
            format: int64
        - name: limit
          in: query
          description: 'Page size. Default and maximum: 50. Negative values are rejected.'
          schema:
            type: integer
      responses:
        "200":
          description: 'OK: a page of the command queue'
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
                $ref: '#/components/schemas/CommandsResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/commands/{id}/ack:
    post:
      operationId: Ack
      tags:
        - commands
      summary: Requests permission to run a command that the agent has saved in its
        journal on disk
      description: Ack requests permission to run a command that the agent has saved
        in its journal on disk. A 200 response grants permission for one minute, and
        the command can no longer expire or be canceled. The command must not run
        without a 200 response. Ack is idempotent for the same agent session and for
        later sessions that use the same journal. See PROTOCOL.md, "Acknowledgement".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AckRequest'
      responses:
        "200":
          description: 'OK: the confirmation that the calling session may run the
            command'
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
                $ref: '#/components/schemas/AckResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.acked_elsewhere.duplicate_identity.wrong_node_kind'
        "410":
          $ref: '#/components/responses/Problem410.command_canceled.command_expired.command_finished.command_lost'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/commands/{id}/result:
    post:
      operationId: PostResult
      tags:
        - commands
      summary: Reports the result of a command
      description: PostResult reports the result of a command. Resending the same
        result succeeds. A different result fails with result_conflict, and the first
        one is retained. See PROTOCOL.md, "Result".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
              $ref: '#/components/schemas/ResultRequest'
      responses:
        "200":
          description: 'OK: the confirmation that the result was stored'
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
                $ref: '#/components/schemas/ResultResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.result_conflict.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/report:
    post:
      operationId: PostReport
      tags:
        - report
      summary: Reports the observed state of a node's instances, along with agent
        events
      description: PostReport reports the observed state of a node's instances, along
        with agent events. It is atomic and idempotent. If it mentions another node's
        deployment, the whole report fails with not_owner. See PROTOCOL.md, "Reports".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/Report'
      responses:
        "200":
          description: 'OK: empty'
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
                $ref: '#/components/schemas/ReportResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.not_owner.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/secrets:
    get:
      operationId: GetSecrets
      tags:
        - secrets
      summary: Returns the secret sets assigned to the calling node
      description: GetSecrets returns the secret sets assigned to the calling node.
        The response is an envelope containing a SecretsDocument. Each response is
        encrypted and signed, and has a higher sequence number (seq) than the previous
        one, so the agent can detect replays. See PROTOCOL.md, "Secrets".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: after
          in: query
          description: Sequence number (seq) of the last document of this type that
            the agent accepted. The response has a higher seq even if the server's
            clock has moved backward.
          schema:
            type: integer
            format: int64
            minimum: 0
            maximum: 9007199254740990
      responses:
        "200":
          description: 'OK: a JSON document signed by the server'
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
                $ref: '#/components/schemas/Envelope'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "422":
          $ref: '#/components/responses/Problem422.no_encryption_key.secrets_too_large'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/secret-reads:
    post:
      operationId: PostSecretReads
      tags:
        - secret-reads
      summary: Reports local attempts to read secret sets, whether allowed or denied
      description: PostSecretReads reports local attempts to read secret sets, whether
        allowed or denied. The server ignores records whose ID it has already stored.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/SecretReadsRequest'
      responses:
        "200":
          description: 'OK: an empty object confirming that the records were stored'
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
                $ref: '#/components/schemas/SecretReadsResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/access:
    get:
      operationId: GetAccess
      tags:
        - access
      summary: Returns the SSH keys authorized on the calling node
      description: GetAccess returns the SSH keys authorized on the calling node.
        The response is an envelope containing an AccessDocument. Each response has
        a higher sequence number (seq) than the previous one, so the agent can detect
        replays. See PROTOCOL.md, "SSH access".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: after
          in: query
          description: Sequence number (seq) of the last document of this type that
            the agent accepted. The response has a higher seq even if the server's
            clock has moved backward.
          schema:
            type: integer
            format: int64
            minimum: 0
            maximum: 9007199254740990
      responses:
        "200":
          description: 'OK: a JSON document signed by the server'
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
                $ref: '#/components/schemas/Envelope'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/access-log:
    post:
      operationId: PostAccessLog
      tags:
        - access-log
      summary: Reports the keys that the agent authorized for sshd
      description: PostAccessLog reports the keys that the agent authorized for sshd.
        The server ignores records whose ID it has already stored, and records for
        grants not assigned to the node.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AccessLogRequest'
      responses:
        "200":
          description: 'OK: an empty object confirming that the records were stored'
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
                $ref: '#/components/schemas/AccessLogResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/routes:
    get:
      operationId: GetRoutes
      tags:
        - routes
      summary: Returns the calling node's ingress settings and routes
      description: GetRoutes returns the calling node's ingress settings and routes.
        The response is an envelope containing a RoutesDocument. See PROTOCOL.md,
        "Ingress".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: after
          in: query
          description: Sequence number (seq) of the last document of this type that
            the agent accepted. The response has a higher seq even if the server's
            clock has moved backward.
          schema:
            type: integer
            format: int64
            minimum: 0
            maximum: 9007199254740990
      responses:
        "200":
          description: 'OK: a JSON document signed by the server'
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
                $ref: '#/components/schemas/Envelope'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "422":
          $ref: '#/components/responses/Problem422.no_encryption_key'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/routes/status:
    post:
      operationId: PostIngressReport
      tags:
        - routes
      summary: Replaces the status of the calling node's routes
      description: PostIngressReport replaces the status of the calling node's routes.
        The agent sends it after a change and after each fetch of the routes document.
        See PROTOCOL.md, "Ingress".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/IngressReport'
      responses:
        "200":
          description: 'OK: empty'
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
                $ref: '#/components/schemas/IngressReportResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/peers:
    get:
      operationId: GetPeers
      tags:
        - peers
      summary: Returns the calling node's mesh settings, address and peers
      description: GetPeers returns the calling node's mesh settings, address and
        peers. The response is an envelope containing a PeersDocument. See PROTOCOL.md,
        "Mesh".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: after
          in: query
          description: Sequence number (seq) of the last document of this type that
            the agent accepted. The response has a higher seq even if the server's
            clock has moved backward.
          schema:
            type: integer
            format: int64
            minimum: 0
            maximum: 9007199254740990
      responses:
        "200":
          description: 'OK: a JSON document signed by the server'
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
                $ref: '#/components/schemas/Envelope'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/peers/status:
    post:
      operationId: PostMeshReport
      tags:
        - peers
      summary: Publishes the calling node's public key and replaces the status of
        its peers
      description: PostMeshReport publishes the calling node's public key and replaces
        the status of its peers. The agent sends it after a change and after each
        fetch of the peers document. It fails with Conflict if another node has the
        key. See PROTOCOL.md, "Mesh".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/MeshReport'
      responses:
        "200":
          description: 'OK: empty'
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
                $ref: '#/components/schemas/MeshReportResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.conflict.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/upgrade:
    get:
      operationId: GetUpgrade
      tags:
        - upgrade
      summary: Returns an envelope that contains the calling node's UpgradeDocument
      description: GetUpgrade returns an envelope that contains the calling node's
        UpgradeDocument. The endpoint accepts every protocol version and its format
        never changes, so that an outdated agent can upgrade. See PROTOCOL.md, "Agent
        upgrades".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: after
          in: query
          description: Sequence number (seq) of the last document of this type that
            the agent accepted. The response has a higher seq even if the server's
            clock has moved backward.
          schema:
            type: integer
            format: int64
            minimum: 0
            maximum: 9007199254740990
      responses:
        "200":
          description: 'OK: a JSON document signed by the server'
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
                $ref: '#/components/schemas/Envelope'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.wrong_node_kind'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/upgrade/report:
    post:
      operationId: PostUpgradeReport
      tags:
        - upgrade
      summary: Reports the progress or outcome of an upgrade request
      description: PostUpgradeReport reports the progress or outcome of an upgrade
        request. Like GetUpgrade, it accepts every protocol version and its format
        never changes. A report about anything but the node's current upgrade request
        is accepted and ignored.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/UpgradeReport'
      responses:
        "200":
          description: 'OK: the empty response to an UpgradeReport'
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
                $ref: '#/components/schemas/UpgradeReportResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.wrong_node_kind'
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
  /agent/v1/releases/{sha256}:
    get:
      operationId: GetPublicFile
      tags:
        - releases
      summary: Downloads an agent binary or an install script by its SHA-256
      description: GetPublicFile downloads an agent binary or an install script by
        its SHA-256. The endpoint needs no credentials or protocol headers, and it
        is the same in every protocol version. The caller must verify the content.
        See PROTOCOL.md, "Agent upgrades".
      security: []
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: sha256
          in: path
          description: SHA-256 of the file, in lowercase hex.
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
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "416":
          $ref: '#/components/responses/Problem416.range_unsatisfiable'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
  /agent/v1/databases/report:
    post:
      operationId: PostDatabaseReport
      tags:
        - databases
      summary: Reports the calling node's databases and local backups
      description: PostDatabaseReport reports the calling node's databases and local
        backups. It is idempotent. If it names another node's database, nothing is
        stored and it fails with not_owner. See PROTOCOL.md, "Managed databases".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DatabaseReport'
      responses:
        "200":
          description: 'OK: an empty JSON object'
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
                $ref: '#/components/schemas/EmptyResult'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.not_owner.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/logs:
    get:
      operationId: ListLogLeases
      tags:
        - logs
      summary: Lists the app logs that the server currently requests from the calling
        node
      description: 'ListLogLeases lists the app logs that the server currently requests
        from the calling node. Each entry is a lease: a request for logs that expires
        unless it is renewed. Leases are desired state rather than commands: the agent
        sends logs for as long as a lease is listed. See PROTOCOL.md, "Logs".'
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      responses:
        "200":
          description: 'OK: the complete list of a node''s log leases'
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
                $ref: '#/components/schemas/LogLeasesResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/logs/{id}:
    post:
      operationId: PostLog
      tags:
        - logs
      summary: Uploads a batch of lines for a log lease
      description: PostLog uploads a batch of lines for a log lease. A batch whose
        seq was already accepted succeeds with no effect. It fails with not_found
        once the lease has been released, and the agent must then stop sending.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: id
          in: path
          description: Lease ID.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PostLogRequest'
      responses:
        "200":
          description: 'OK: empty'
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
                $ref: '#/components/schemas/PostLogResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/files/{id}:
    get:
      operationId: GetFile
      tags:
        - files
      summary: Downloads a file that the calling node is deploying or has deployed
      description: GetFile downloads a file that the calling node is deploying or
        has deployed. Other nodes get not_found. Interrupted downloads can be resumed
        with Range and If-Range. The ETag is `"sha256:<hex>"`, but agents must verify
        the content against the hash in the signed command. See PROTOCOL.md, "Files".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "416":
          $ref: '#/components/responses/Problem416.range_unsatisfiable'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    head:
      operationId: HeadFile
      tags:
        - files
      summary: Returns the headers of a file download without the content
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: id
          in: path
          required: true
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/transfers/{id}:
    get:
      operationId: GetUpload
      tags:
        - transfers
      summary: Returns the progress of an upload that the server expects from the
        calling node
      description: GetUpload returns the progress of an upload that the server expects
        from the calling node. Other nodes get not_found.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/transfers/{id}/content:
    put:
      operationId: PutUploadChunk
      tags:
        - transfers
      summary: Appends one chunk, encrypted in the age format (age-encryption.org),
        to an upload that the server expects from the calling node
      description: PutUploadChunk appends one chunk, encrypted in the age format (age-encryption.org),
        to an upload that the server expects from the calling node. See PROTOCOL.md,
        "Transfers".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.duplicate_identity.invalid_state.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    get:
      operationId: GetDownload
      tags:
        - transfers
      summary: Returns the ciphertext of a transfer that a command has granted to
        the calling node
      description: GetDownload returns the ciphertext of a transfer that a command
        has granted to the calling node. Other nodes get not_found. Agents must verify
        the content against the digest in the signed command. See PROTOCOL.md, "Transfers".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "416":
          $ref: '#/components/responses/Problem416.range_unsatisfiable'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/registry:
    get:
      operationId: GetRegistry
      tags:
        - registry
      summary: Describes the built-in registry
      description: GetRegistry describes the built-in registry. Agents call it periodically
        to determine their RegistryHealth. It fails with unavailable if the server
        cannot read the registry's storage. See PROTOCOL.md, "Registry".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      responses:
        "200":
          description: 'OK: describes the built-in registry to a node'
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
                $ref: '#/components/schemas/Registry'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/registry/blobs/{digest}:
    get:
      operationId: GetBlob
      tags:
        - registry
      summary: Returns a manifest, configuration or layer of an image that is assigned
        to the calling node
      description: GetBlob returns a manifest, configuration or layer of an image
        that is assigned to the calling node. Other nodes get not_found. The ETag
        is `"sha256:<hex>"`. Agents must verify the content against the digest. See
        PROTOCOL.md, "Registry".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: digest
          in: path
          description: Digest, as sha256:HEX.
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
          description: ETag of the partial download. On a mismatch, the whole blob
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "416":
          $ref: '#/components/responses/Problem416.range_unsatisfiable'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/builds/{task}/log:
    post:
      operationId: PostBuildLog
      tags:
        - builds
      summary: Appends to the log of a task that the calling node runs
      description: PostBuildLog appends to the log of a task that the calling node
        runs. The agent calls it at least every 3 seconds, with or without lines,
        to check for a cancellation. It fails with not_found if the server has no
        record of the task, and the agent must then stop the build. See PROTOCOL.md,
        "Builds".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: task
          in: path
          description: Task ID.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PostBuildLogRequest'
      responses:
        "200":
          description: 'OK: tells the agent whether to continue'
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
                $ref: '#/components/schemas/PostBuildLogResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/builds/{task}/base-images:
    post:
      operationId: ResolveBaseImage
      tags:
        - builds
      summary: Resolves a reference to the built-in registry for a running task, and
        lets the calling node read that image until the task ends
      description: ResolveBaseImage resolves a reference to the built-in registry
        for a running task, and lets the calling node read that image until the task
        ends. It fails with not_found if the image does not exist or the operator
        who started the build may not read it.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: task
          in: path
          description: Task ID.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ResolveBaseImageRequest'
      responses:
        "200":
          description: 'OK: identifies a manifest or index'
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
                $ref: '#/components/schemas/ManifestDigest'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/builds/{task}/blobs/{digest}:
    get:
      operationId: GetBuildBlob
      tags:
        - builds
      summary: Returns the upload progress of a blob for a running task of the calling
        node
      description: GetBuildBlob returns the upload progress of a blob for a running
        task of the calling node. The blob is complete if an earlier build of the
        app pushed it, and has size 0 if its upload has not begun.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: task
          in: path
          description: Task ID.
          required: true
          schema:
            type: string
        - name: digest
          in: path
          description: Digest, as sha256:HEX.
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
    put:
      operationId: PutBuildBlob
      tags:
        - builds
      summary: Appends one chunk to a blob of a running task of the calling node
      description: PutBuildBlob appends one chunk to a blob of a running task of the
        calling node. If the complete blob does not match its digest, the server discards
        it and fails with invalid.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - $ref: '#/components/parameters/BuildBlobRequest.Task'
        - $ref: '#/components/parameters/BuildBlobRequest.Digest'
        - name: offset
          in: query
          description: Position of the chunk in bytes. The request fails with conflict
            unless it equals the blob's size_bytes.
          schema:
            type: integer
            format: int64
        - name: complete
          in: query
          description: Whether this is the last chunk, which may be empty.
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
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.conflict.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/builds/{task}/manifest:
    put:
      operationId: PutBuildManifest
      tags:
        - builds
      summary: Stores the image manifest of a running task of the calling node
      description: PutBuildManifest stores the image manifest of a running task of
        the calling node. It fails with invalid if a blob is missing or the image
        is for another platform.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
        - name: task
          in: path
          description: Task ID.
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PutBuildManifestRequest'
      responses:
        "200":
          description: 'OK: identifies a manifest or index'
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
                $ref: '#/components/schemas/ManifestDigest'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "404":
          $ref: '#/components/responses/Problem404.not_found'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/inventory/snapshots:
    post:
      operationId: BeginSnapshot
      tags:
        - inventory
      summary: Starts the upload of a snapshot (a cluster's complete inventory) and
        discards any unfinished upload
      description: BeginSnapshot starts the upload of a snapshot (a cluster's complete
        inventory) and discards any unfinished upload. The previous snapshot stays
        visible until CommitSnapshot. The request fails with scope_changed if the
        agent's inventory scope differs from the server's, or if the fleet is paused
        after a server restore. See PROTOCOL.md, "Inventory".
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BeginSnapshotRequest'
      responses:
        "201":
          description: 'Created: identifies a new snapshot'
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
                $ref: '#/components/schemas/BeginSnapshotResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.scope_changed.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/inventory/snapshots/{id}/chunks:
    put:
      operationId: PutSnapshotChunk
      tags:
        - inventory
      summary: Adds resources to an unfinished snapshot
      description: PutSnapshotChunk adds resources to an unfinished snapshot. Chunks
        are sent in order, and repeating the last one has no effect. It fails with
        snapshot_required if the snapshot was discarded or a chunk is missing, and
        with too_large if the inventory would exceed its limits.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
              $ref: '#/components/schemas/SnapshotChunk'
      responses:
        "200":
          description: 'OK: the empty response to an accepted chunk, commit or delta'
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
                $ref: '#/components/schemas/InventoryAck'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.snapshot_required.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/inventory/snapshots/{id}/commit:
    post:
      operationId: CommitSnapshot
      tags:
        - inventory
      summary: Atomically replaces the visible inventory with the snapshot
      description: CommitSnapshot atomically replaces the visible inventory with the
        snapshot. It is idempotent. It fails with snapshot_required if the snapshot
        was discarded or the server holds a different number of resources for it.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
              $ref: '#/components/schemas/CommitSnapshotRequest'
      responses:
        "200":
          description: 'OK: the empty response to an accepted chunk, commit or delta'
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
                $ref: '#/components/schemas/InventoryAck'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.snapshot_required.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/inventory/snapshots/{id}/deltas:
    post:
      operationId: PostInventoryDelta
      tags:
        - inventory
      summary: Atomically applies changes to the visible snapshot
      description: PostInventoryDelta atomically applies changes to the visible snapshot.
        Repeating the last delta has no effect. It fails with snapshot_required if
        a delta is missing, the snapshot is not the visible one or the scope has changed,
        and with too_large if the inventory would exceed its limits.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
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
              $ref: '#/components/schemas/InventoryDelta'
      responses:
        "200":
          description: 'OK: the empty response to an accepted chunk, commit or delta'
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
                $ref: '#/components/schemas/InventoryAck'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.snapshot_required.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
  /agent/v1/inventory/status:
    put:
      operationId: PutInventoryStatus
      tags:
        - inventory
      summary: Reports the state of a cluster's collectors
      description: PutInventoryStatus reports the state of a cluster's collectors.
        The agent sends it when that state changes, when its configuration changes
        and once a minute.
      parameters:
        - $ref: '#/components/parameters/X-Protocol'
        - $ref: '#/components/parameters/X-Agent-Version'
        - $ref: '#/components/parameters/X-Agent-Session'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/InventoryStatus'
      responses:
        "200":
          description: 'OK: tells the agent whether it must send a new snapshot'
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
                $ref: '#/components/schemas/InventoryStatusResponse'
        "400":
          $ref: '#/components/responses/Problem400.invalid'
        "401":
          $ref: '#/components/responses/Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature'
        "403":
          $ref: '#/components/responses/Problem403.awaiting_approval.node_revoked.signing_not_allowed'
        "409":
          $ref: '#/components/responses/Problem409.duplicate_identity.wrong_node_kind'
        "413":
          $ref: '#/components/responses/Problem413.too_large'
        "415":
          $ref: '#/components/responses/Problem415.encoding_unsupported'
        "426":
          $ref: '#/components/responses/Problem426.upgrade_required'
        "500":
          $ref: '#/components/responses/Problem500.internal'
        "503":
          $ref: '#/components/responses/Problem503.overloaded.unavailable'
        "507":
          $ref: '#/components/responses/Problem507.storage_full'
components:
  securitySchemes:
    nodeCertificate:
      type: mutualTLS
      description: The client certificate issued on join. It is verified per request,
        not in the handshake.
  parameters:
    BuildBlobRequest.Digest:
      name: digest
      in: path
      description: Digest, as sha256:HEX.
      required: true
      schema:
        type: string
    BuildBlobRequest.Task:
      name: task
      in: path
      description: Task ID.
      required: true
      schema:
        type: string
    X-Agent-Session:
      name: X-Agent-Session
      in: header
      description: Agent process, as epoch.starts.random. See PROTOCOL.md, "Agent
        sessions".
      schema:
        type: string
        pattern: ^[A-Za-z0-9_-]{1,64}\.[0-9]+\.[A-Za-z0-9_-]{1,64}$
    X-Agent-Version:
      name: X-Agent-Version
      in: header
      description: Software version of the agent. Informational only.
      schema:
        type: string
        maxLength: 64
    X-Protocol:
      name: X-Protocol
      in: header
      description: 'Protocol version of the agent. Default: 1.'
      schema:
        type: integer
        minimum: 0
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
    Problem400.csr_invalid.invalid:
      description: |-
        Bad Request

        * `csr_invalid`: The CSR does not contain an Ed25519 key or has an invalid signature. Nothing was changed.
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
                      - csr_invalid
                      - invalid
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
    ? Problem401.certificate_expired.certificate_invalid.certificate_missing.clock_skew.node_unknown.replayed.signature_invalid.stale_signature
    : description: |-
        Unauthorized

        * `certificate_expired`: The client certificate has expired. It can be renewed for 7 days after expiry; after that the node must rejoin.
        * `certificate_invalid`: The client certificate is not a node certificate issued by this fleet.
        * `certificate_missing`: The request requires a node client certificate, but none was presented.
        * `clock_skew`: The certificate is not yet valid or the signature time is in the future. Check the node and server clocks.
        * `node_unknown`: The certificate is valid, but the node is unknown. The server may have been restored from an older backup.
        * `replayed`: The request signature was already used. Sign each attempt separately.
        * `signature_invalid`: Signature verification failed.
        * `stale_signature`: The request signature is too old. Sign the request again using the server's time.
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
                      - certificate_expired
                      - certificate_invalid
                      - certificate_missing
                      - clock_skew
                      - node_unknown
                      - replayed
                      - signature_invalid
                      - stale_signature
    Problem401.clock_skew.node_unknown.replayed.signature_invalid.stale_signature:
      description: |-
        Unauthorized

        * `clock_skew`: The certificate is not yet valid or the signature time is in the future. Check the node and server clocks.
        * `node_unknown`: The certificate is valid, but the node is unknown. The server may have been restored from an older backup.
        * `replayed`: The request signature was already used. Sign each attempt separately.
        * `signature_invalid`: Signature verification failed.
        * `stale_signature`: The request signature is too old. Sign the request again using the server's time.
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
                      - clock_skew
                      - node_unknown
                      - replayed
                      - signature_invalid
                      - stale_signature
    Problem401.node_unknown.token_expired.token_invalid:
      description: |-
        Unauthorized

        * `node_unknown`: The certificate is valid, but the node is unknown. The server may have been restored from an older backup.
        * `token_expired`: The join token has expired.
        * `token_invalid`: The join token is unknown or revoked.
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
                      - node_unknown
                      - token_expired
                      - token_invalid
    Problem403.approval_required.node_revoked.signing_not_allowed:
      description: |-
        Forbidden

        * `approval_required`: The join token requires approval, so the request must include an approval code hash. The token was not consumed.
        * `node_revoked`: The node was revoked or has left the fleet. The machine can rejoin with a new token.
        * `signing_not_allowed`: Signed mode, used behind TLS-intercepting proxies, is not enabled for this node. Run `beckon node allow-signed`, or `beckon server --allow-signed` for all nodes.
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
                      - approval_required
                      - node_revoked
                      - signing_not_allowed
    Problem403.awaiting_approval.node_revoked.not_owner.signing_not_allowed:
      description: |-
        Forbidden

        * `awaiting_approval`: The node receives no work until it is approved. Run `beckon node approve` with the code displayed by its agent.
        * `node_revoked`: The node was revoked or has left the fleet. The machine can rejoin with a new token.
        * `not_owner`: The request refers to a resource owned by another node. Nothing was changed.
        * `signing_not_allowed`: Signed mode, used behind TLS-intercepting proxies, is not enabled for this node. Run `beckon node allow-signed`, or `beckon server --allow-signed` for all nodes.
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
                      - awaiting_approval
                      - node_revoked
                      - not_owner
                      - signing_not_allowed
    Problem403.awaiting_approval.node_revoked.signing_not_allowed:
      description: |-
        Forbidden

        * `awaiting_approval`: The node receives no work until it is approved. Run `beckon node approve` with the code displayed by its agent.
        * `node_revoked`: The node was revoked or has left the fleet. The machine can rejoin with a new token.
        * `signing_not_allowed`: Signed mode, used behind TLS-intercepting proxies, is not enabled for this node. Run `beckon node allow-signed`, or `beckon server --allow-signed` for all nodes.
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
                      - awaiting_approval
                      - node_revoked
                      - signing_not_allowed
    Problem403.node_revoked.signing_not_allowed:
      description: |-
        Forbidden

        * `node_revoked`: The node was revoked or has left the fleet. The machine can rejoin with a new token.
        * `signing_not_allowed`: Signed mode, used behind TLS-intercepting proxies, is not enabled for this node. Run `beckon node allow-signed`, or `beckon server --allow-signed` for all nodes.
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
                      - node_revoked
                      - signing_not_allowed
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
    Problem409.acked_elsewhere.duplicate_identity.wrong_node_kind:
      description: |-
        Conflict

        * `acked_elsewhere`: Another agent session acked the command. This session must not run it.
        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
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
                      - acked_elsewhere
                      - duplicate_identity
                      - wrong_node_kind
    Problem409.conflict.duplicate_identity.invalid_state.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
        * `invalid_state`: The current state of the resource does not allow the request. The detail explains what to do first.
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
                      - duplicate_identity
                      - invalid_state
                      - wrong_node_kind
    Problem409.conflict.duplicate_identity.wrong_node_kind:
      description: |-
        Conflict

        * `conflict`: The request conflicts with a concurrent change. Check the current state before retrying.
        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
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
                      - duplicate_identity
                      - wrong_node_kind
    Problem409.duplicate_identity:
      description: |-
        Conflict

        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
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
                      - duplicate_identity
    Problem409.duplicate_identity.result_conflict.wrong_node_kind:
      description: |-
        Conflict

        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
        * `result_conflict`: A different result is already recorded for the command.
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
                      - duplicate_identity
                      - result_conflict
                      - wrong_node_kind
    Problem409.duplicate_identity.scope_changed.wrong_node_kind:
      description: |-
        Conflict

        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
        * `scope_changed`: The agent's inventory scope differs from the server's. Apply the current configuration and retry.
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
                      - duplicate_identity
                      - scope_changed
                      - wrong_node_kind
    Problem409.duplicate_identity.snapshot_required.wrong_node_kind:
      description: |-
        Conflict

        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
        * `snapshot_required`: The server cannot continue this inventory snapshot. Begin a new one.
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
                      - duplicate_identity
                      - snapshot_required
                      - wrong_node_kind
    Problem409.duplicate_identity.workloads_running:
      description: |-
        Conflict

        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
        * `workloads_running`: The deployments listed in workloads may still have instances on the node. Remove them or force the leave.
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
                      - duplicate_identity
                      - workloads_running
    Problem409.duplicate_identity.wrong_node_kind:
      description: |-
        Conflict

        * `duplicate_identity`: Another agent is using this node's identity, probably because a state directory or machine was cloned. One of them must rejoin.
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
                      - duplicate_identity
                      - wrong_node_kind
    Problem409.machine_already_enrolled.token_used.wrong_node_kind:
      description: |-
        Conflict

        * `machine_already_enrolled`: The machine is already enrolled as the active node given in the detail. The token was not consumed.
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
                      - machine_already_enrolled
                      - token_used
                      - wrong_node_kind
    Problem409.wrong_node_kind:
      description: |-
        Conflict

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
                      - wrong_node_kind
    Problem410.command_canceled.command_expired.command_finished.command_lost:
      description: |-
        Gone

        * `command_canceled`: The command was canceled before it was acked. It has not run and must not run.
        * `command_expired`: The command expired before it was acked. It has not run and must not run.
        * `command_finished`: The command has already finished and must not run again.
        * `command_lost`: The command was marked as lost or abandoned and must not run.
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
                      - command_canceled
                      - command_expired
                      - command_finished
                      - command_lost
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
    Problem422.no_encryption_key:
      description: |-
        Unprocessable Entity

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
                      - no_encryption_key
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
    Problem426.upgrade_required:
      description: |-
        Upgrade Required

        * `upgrade_required`: The agent and server have no protocol version in common; the upgrade field indicates which to upgrade. Nothing was changed.
      headers:
        X-Protocol-Min:
          $ref: '#/components/headers/X-Protocol-Min'
        X-Protocol-Max:
          $ref: '#/components/headers/X-Protocol-Max'
        X-Request-Id:
          $ref: '#/components/headers/X-Request-Id'
        Upgrade:
          $ref: '#/components/headers/Upgrade'
      content:
        application/problem+json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Error'
              - properties:
                  code:
                    enum:
                      - upgrade_required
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
    AccessDocument:
      description: AccessDocument is the complete list of SSH keys authorized on a
        node. It replaces the previous document, so any key it omits is revoked.
      type: object
      required:
        - cursor
        - server_time
        - valid_until
        - keys
      properties:
        cursor:
          type: integer
          format: int64
          description: Version of the node's SSH grants, comparable to `cursors.access`
            in a heartbeat response.
        server_time:
          type: string
          format: date-time
          description: Time the document was signed.
        valid_until:
          type: string
          format: date-time
          description: 'Time after which the node must deny all keys: 7 days after
            signing.'
        keys:
          type: array
          items:
            $ref: '#/components/schemas/AccessKey'
    AccessKey:
      description: AccessKey authorizes an SSH public key to log in as a local user
        until it expires.
      type: object
      required:
        - grant_id
        - user
        - key
        - expires_at
      properties:
        grant_id:
          type: string
        user:
          type: string
          minLength: 1
          maxLength: 64
          description: 'Local user name: letters, digits, "-", "_", "." and "@", starting
            with a letter, digit or "_".'
        key:
          type: string
          description: Public key in OpenSSH format ("type base64"), without a comment.
        options:
          type: array
          items:
            type: string
          maxItems: 20
          description: Options for authorized_keys, such as no-pty or command=/usr/bin/backup.
            Values are unquoted; the agent quotes and escapes them for sshd.
        expires_at:
          type: string
          format: date-time
    AccessLogEntry:
      description: AccessLogEntry records that sshd looked up a key and the agent
        authorized it. The lookup happens before the client proves that it has the
        private key, so only the sshd log shows whether the login succeeded.
      type: object
      required:
        - id
        - grant_id
        - at
      properties:
        id:
          type: string
          minLength: 1
          maxLength: 255
          description: Deduplication ID, unique per node, such as `<session>.<counter>`.
        grant_id:
          type: string
        at:
          type: string
          format: date-time
          description: Time of the lookup, by the node's estimate of the server clock.
    AccessLogRequest:
      description: AccessLogRequest is a batch of SSH key authorizations.
      type: object
      required:
        - uses
      properties:
        uses:
          type: array
          items:
            $ref: '#/components/schemas/AccessLogEntry'
          maxItems: 500
    AccessLogResponse:
      description: AccessLogResponse is an empty object confirming that the records
        were stored.
      type: object
    AckRequest:
      description: AckRequest identifies the command to acknowledge.
      type: object
      properties:
        capabilities:
          type: array
          items:
            type: string
          description: The agent's capabilities, as in Hello. If the command requires
            a capability that is not listed, the command is canceled with reason capability_missing.
    AckResponse:
      description: AckResponse is the confirmation that the calling session may run
        the command.
      type: object
      required:
        - state
      properties:
        state:
          $ref: '#/components/schemas/State'
        sealed:
          type: string
          contentEncoding: base64
          description: For a deploy, a CommandSecrets encrypted with the node's public
            key and bound to this command. The agent must not log it.
        secrets:
          $ref: '#/components/schemas/CommandSecrets'
          description: Unencrypted secrets, sent instead of the `sealed` field to
            a node that has no encryption key, and only over mutual TLS. They never
            include secret sets or registry credentials.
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
    AppRoute:
      description: AppRoute is a route, with all defaults filled in, and the service
        that owns it.
      type: object
      required:
        - app
        - service
        - host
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
    BeginSnapshotRequest:
      description: BeginSnapshotRequest describes a new snapshot.
      type: object
      required:
        - scope
      properties:
        scope:
          $ref: '#/components/schemas/InventoryScope'
          description: The scope that the agent has applied.
    BeginSnapshotResponse:
      description: BeginSnapshotResponse identifies a new snapshot.
      type: object
      required:
        - id
      properties:
        id:
          type: string
          description: Random ID, which is never reused, even after a server restore.
    BuildInput:
      description: BuildInput is the confidential input of a build command.
      type: object
      required:
        - salt
        - settings
        - port
      properties:
        salt:
          type: string
          description: Random salt, so that the secret values in this input cannot
            be guessed from `input_sha256`.
        settings:
          $ref: '#/components/schemas/BuildSettings'
        public_env:
          type: object
          additionalProperties:
            type: string
          description: The service's variables that have a public prefix, such as
            VITE_. Only the build of a static site uses them.
        secrets:
          type: object
          additionalProperties:
            type: string
            contentEncoding: base64
          description: Content of each build secret in settings.secrets, by ID.
        port:
          type: integer
          minimum: 1
          maximum: 65535
          description: Port on which a static site or buildpacks app must listen.
        host_access:
          type: boolean
          description: Whether the app has host access, such as a privileged container.
            If so, the build must not share a cache with the app's other builds, because
            a token without the admin scope can start those builds and poison their
            cache.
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
    BuildSettings:
      description: BuildSettings tells a builder how to turn a source directory into
        an image.
      type: object
      properties:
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
    Command:
      description: Command is the signed document that instructs a node to do something.
        It is sent in an Envelope, whose signature input starts with the tag beckon-command:v1.
        See PROTOCOL.md, "Envelopes".
      type: object
      required:
        - id
        - kind
        - created_at
        - expires_at
        - payload
      properties:
        id:
          type: string
        kind:
          type: string
        created_at:
          type: string
          format: date-time
        expires_at:
          type: string
          format: date-time
          description: Time at which the server expires the command unless it has
            been acked.
        start_by:
          type: string
          format: date-time
          description: Latest start time. After it, the agent rejects the command
            with reason start_deadline_exceeded.
        requires:
          type: array
          items:
            type: string
          description: Capabilities that the payload needs. An agent that lacks one
            must reject the command with reason capability_missing.
        payload:
          description: Kind-specific payload. See PROTOCOL.md, "Command kinds".
    CommandItem:
      description: CommandItem is a signed Command, plus unsigned metadata.
      type: object
      required:
        - data
        - seq
        - signature
        - key
        - state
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
        state:
          $ref: '#/components/schemas/State'
          description: Either queued or delivered. Informational only.
        trace:
          $ref: '#/components/schemas/Trace'
          description: Trace context of the request that created the command, if any.
    CommandSecrets:
      description: CommandSecrets is the confidential input of a command. It is delivered
        in the response to an ack. See PROTOCOL.md, "Acknowledgement".
      type: object
      properties:
        revision:
          type: string
          contentEncoding: base64
          description: JSON-encoded RevisionContent, bound to the command by revision_sha256.
        build:
          type: string
          contentEncoding: base64
          description: JSON-encoded BuildInput, bound to a build command by input_sha256.
        sets:
          type: array
          items:
            $ref: '#/components/schemas/SecretSet'
          description: Secret sets, at the versions that the revision pins.
        registries:
          type: array
          items:
            $ref: '#/components/schemas/RegistryCredential'
          description: Current credentials for the registries that the spec refers
            to.
        file_keys:
          type: object
          additionalProperties:
            type: string
          description: The private key (an age identity) that decrypts each encrypted
            upload, by file or transfer ID.
        databases:
          type: array
          items:
            $ref: '#/components/schemas/DatabaseCredential'
          description: Current credentials of the linked databases, or of the one
            to provision.
        import_url:
          type: string
          description: URL of the dump for a db.import command.
        recovery_data:
          type: string
          contentEncoding: base64
          description: Copy of the revision that only the server can decrypt. The
            agent returns it in an UnexpectedDeployment, so that a restored server
            can adopt the app.
    CommandsResponse:
      description: CommandsResponse is a page of the command queue.
      type: object
      required:
        - commands
        - more
        - cursor
      properties:
        commands:
          type: array
          items:
            $ref: '#/components/schemas/CommandItem'
          description: CommandItem values. Agents decode each one separately so that
            a malformed item does not block the rest.
        more:
          type: boolean
          description: Whether the page was truncated by limit or at 1 MiB. If so,
            fetch again with after set to the last seq.
        cursor:
          type: integer
          format: int64
          description: Version of the command queue, comparable to `cursors.commands`
            in a heartbeat response.
    CommitSnapshotRequest:
      description: CommitSnapshotRequest completes a snapshot.
      type: object
      required:
        - resources
      properties:
        resources:
          type: integer
          minimum: 0
          maximum: 200000
          description: Number of resources in all chunks.
        collectors:
          type: array
          items:
            $ref: '#/components/schemas/CollectorStatus'
          maxItems: 32
          description: State of the collectors when the snapshot was taken.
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
    Cursors:
      description: Cursors identifies the current version of each resource that a
        node syncs. Agents compare them for equality only; an omitted cursor is unknown.
        A node awaiting approval receives only trust and config. See PROTOCOL.md,
        "Cursors".
      type: object
      properties:
        trust:
          type: integer
          format: int64
          description: Version of the trust document, which lists the fleet's CAs
            and keys.
        config:
          type: string
          description: Digest of the node's configuration.
        commands:
          type: integer
          format: int64
          description: Changes when a command is queued, is canceled or expires.
        logs:
          type: integer
          format: int64
          description: Changes with the node's log leases (time-limited requests to
            send an app's logs). Zero if there are none.
        secrets:
          type: integer
          format: int64
          description: Changes with the secret sets assigned to the node.
        access:
          type: integer
          format: int64
          description: Changes with the SSH grants assigned to the node.
        routes:
          type: integer
          format: int64
          description: Version of the node's ingress configuration (the routes document).
            Omitted until ingress is configured on the node or the server is restored
            from a backup.
        peers:
          type: integer
          format: int64
          description: Version of the node's mesh configuration (the peers document).
            Omitted until the mesh is configured on the node or the server is restored
            from a backup.
        upgrade:
          type: integer
          format: int64
          description: Version of the upgrade document, which names the agent version
            that the node should run. Omitted until an upgrade is requested.
    CursorsResponse:
      description: CursorsResponse is the node's current cursors. Clients must reuse
        the ETag header rather than compute it, because a newer server may include
        cursors they do not recognize.
      type: object
      properties:
        trust:
          type: integer
          format: int64
          description: Version of the trust document, which lists the fleet's CAs
            and keys.
        config:
          type: string
          description: Digest of the node's configuration.
        commands:
          type: integer
          format: int64
          description: Changes when a command is queued, is canceled or expires.
        logs:
          type: integer
          format: int64
          description: Changes with the node's log leases (time-limited requests to
            send an app's logs). Zero if there are none.
        secrets:
          type: integer
          format: int64
          description: Changes with the secret sets assigned to the node.
        access:
          type: integer
          format: int64
          description: Changes with the SSH grants assigned to the node.
        routes:
          type: integer
          format: int64
          description: Version of the node's ingress configuration (the routes document).
            Omitted until ingress is configured on the node or the server is restored
            from a backup.
        peers:
          type: integer
          format: int64
          description: Version of the node's mesh configuration (the peers document).
            Omitted until the mesh is configured on the node or the server is restored
            from a backup.
        upgrade:
          type: integer
          format: int64
          description: Version of the upgrade document, which names the agent version
            that the node should run. Omitted until an upgrade is requested.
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
    DatabaseCredential:
      description: DatabaseCredential gives access to a managed database.
      type: object
      required:
        - database_id
        - name
        - password
      properties:
        database_id:
          type: string
        name:
          type: string
          description: Name of the managed database.
        password:
          type: string
    DatabaseLog:
      description: DatabaseLog holds new lines of a database's log.
      type: object
      required:
        - database_id
        - lines
      properties:
        database_id:
          type: string
        lines:
          type: array
          items:
            $ref: '#/components/schemas/DatabaseLogLine'
          description: Oldest first.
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
    DatabaseReport:
      description: DatabaseReport describes some or all of a node's databases and
        backups.
      type: object
      properties:
        databases:
          type: array
          items:
            $ref: '#/components/schemas/DatabaseStatus'
        backups:
          type: array
          items:
            $ref: '#/components/schemas/LocalBackup'
          description: Backups of databases and volumes that are on the node's disk.
        logs:
          type: array
          items:
            $ref: '#/components/schemas/DatabaseLog'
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
    DesiredVersion:
      description: DesiredVersion is a request that a node run a version of the agent.
      type: object
      required:
        - id
        - version
        - binaries
      properties:
        id:
          type: string
          description: Identifies the request. An agent does not repeat a request
            that has succeeded or failed; to retry, the server issues a new ID.
        version:
          type: string
        binaries:
          type: array
          items:
            $ref: '#/components/schemas/AgentBinary'
          description: One binary per platform.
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
    DiagnosisRequest:
      description: DiagnosisRequest carries a diagnosis.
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
        padding:
          type: string
          description: Ignored filler, used to detect proxies that limit the request
            body size.
    DiagnosisResponse:
      description: DiagnosisResponse is an empty object confirming that the diagnosis
        was stored.
      type: object
    DiagnosticsPayload:
      description: DiagnosticsPayload is the payload of a diagnostics command.
      type: object
      properties:
        stream_duration_s:
          type: integer
          minimum: 0
          maximum: 60
          description: 'Seconds to hold the test stream open. Default: 20.'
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
    EventReport:
      description: EventReport is an event raised by an agent, such as a command failing
        signature verification.
      type: object
      required:
        - kind
        - message
        - at
      properties:
        kind:
          type: string
          minLength: 1
          maxLength: 40
          description: 'Event type: letters, digits, "-" and "_". The server adds
            the prefix `agent_`.'
        message:
          type: string
          maxLength: 4096
        at:
          type: string
          format: date-time
          description: Time of the event (node clock). The stored event has the time
            of receipt.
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
    HeartbeatRequest:
      description: HeartbeatRequest is a node's periodic status report. An omitted
        field means unknown, not zero.
      type: object
      required:
        - cpu_cores
        - mem_bytes
        - disk_bytes
      properties:
        cpu_cores:
          type: integer
          minimum: 1
          description: Number of CPU cores.
        mem_bytes:
          type: integer
          format: int64
          minimum: 1
          description: Total memory in bytes.
        disk_bytes:
          type: integer
          format: int64
          minimum: 1
          description: Size in bytes of the file system that holds the state directory.
        seq:
          type: integer
          format: int64
          description: Counter that starts at 1 in each agent session (one run of
            the agent process). An out-of-order heartbeat keeps the node online, but
            its contents are ignored.
        hello:
          $ref: '#/components/schemas/Hello'
          description: The agent's description of itself and its machine. Sent in
            a session's first heartbeat, when it changes, when the server requests
            it, and after command results are confirmed.
        process:
          $ref: '#/components/schemas/ProcessStats'
          description: Resource usage of the agent process.
        transport_status:
          $ref: '#/components/schemas/TransportStatus'
          description: How the agent is currently notified of new work.
        proxy:
          $ref: '#/components/schemas/Proxy'
          description: TLS-intercepting proxy in use. Ignored unless the request is
            signed.
        applied:
          $ref: '#/components/schemas/JournalProgress'
          description: Progress of the agent's journal (its on-disk record of commands),
            which lets the server detect that the node's state was reverted to an
            older copy.
        unacked_results:
          type: array
          items:
            type: string
          description: IDs of commands whose results the server has not confirmed.
            Informational only.
        health:
          $ref: '#/components/schemas/Health'
          description: Current runtime health.
        metrics:
          $ref: '#/components/schemas/Metrics'
          description: Latest usage sample. Each sample is sent once.
        clock_skew_s:
          type: integer
          format: int64
          description: Node clock minus server clock, in seconds.
        config_digest:
          type: string
          description: Digest of the applied configuration.
    HeartbeatResponse:
      description: HeartbeatResponse holds the node's cursors (the current versions
        of the resources that it syncs) and the time until the next heartbeat.
      type: object
      required:
        - server_time
        - next_heartbeat_s
        - hello_requested
        - cursors
      properties:
        server_time:
          type: string
          format: date-time
          description: Current server time, from which the agent computes its clock
            offset.
        next_heartbeat_s:
          type: integer
          description: Seconds until the next heartbeat. Values below 1 are treated
            as 1.
        hello_requested:
          type: boolean
          description: The server has no `hello` from this agent process. The agent
            should immediately send a heartbeat that includes `hello`.
        cursors:
          $ref: '#/components/schemas/Cursors'
          description: Current versions of the node's resources. The agent fetches
            those that changed.
        new_session_requested:
          type: boolean
          description: Two processes are using this session ID. The agent should regenerate
            the random part of the ID.
        results_requested:
          type: array
          items:
            type: string
          description: IDs of up to 50 acked commands with no recorded result, oldest
            first. After a server restore, up to 50 commands of unknown outcome are
            added if the request included `hello`.
        active_deployments:
          type: array
          items:
            type: string
          description: IDs of the deployments that the server expects on the node,
            including those recorded as an Orphan. Set only if the request included
            `hello`.
        name:
          type: string
          description: Current node name. Set only if the request included `hello`.
        warnings:
          type: array
          items:
            type: string
          description: Descriptions of request fields that were ignored.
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
    HostTraffic:
      description: HostTraffic counts the requests for one routed host that finished
        since the previous sample. See PROTOCOL.md, "Metrics".
      type: object
      required:
        - host
        - requests
        - r2xx
        - r3xx
        - r4xx
        - r5xx
        - dur_sum_ms
        - slow
      properties:
        host:
          type: string
          description: The host as configured in the route, never the Host header
            that a client sent.
        requests:
          type: integer
          format: int64
          description: All requests, including WebSocket upgrades.
        r2xx:
          type: integer
          format: int64
        r3xx:
          type: integer
          format: int64
        r4xx:
          type: integer
          format: int64
        r5xx:
          type: integer
          format: int64
        dur_sum_ms:
          type: number
          format: double
          description: Sum of the durations in milliseconds. WebSocket connections
            count as zero.
        slow:
          type: integer
          format: int64
          description: Requests that took more than a second.
    ImportMode:
      description: |-
        ImportMode determines what an import does with existing data.

        * `empty`: Fail unless the database is empty.
        * `replace`: Replace all existing data.
      type: string
      enum:
        - empty
        - replace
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
    IngressReport:
      description: IngressReport is the status of the routes and certificates on a
        node. If ingress is disabled, the report contains only the settings.
      type: object
      required:
        - settings
      properties:
        settings:
          $ref: '#/components/schemas/IngressSettings'
          description: Settings that the node is using, without defaults.
        health:
          $ref: '#/components/schemas/IngressHealth'
          description: Outcome of applying the settings. The agent also reports it
            in heartbeats.
        proxy:
          type: string
          description: Version of the caddy binary, or the image reference.
        internal_ca:
          type: string
          description: PEM root certificate of the node's private CA, for routes with
            internal TLS.
        routes:
          type: array
          items:
            $ref: '#/components/schemas/RouteStatus'
        certificates:
          type: array
          items:
            $ref: '#/components/schemas/CertificateStatus'
    IngressReportResponse:
      description: IngressReportResponse is empty.
      type: object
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
    InventoryAck:
      description: InventoryAck is the empty response to an accepted chunk, commit
        or delta.
      type: object
    InventoryDelta:
      description: InventoryDelta holds up to 500 changes. A resource appears in it
        at most once.
      type: object
      required:
        - seq
      properties:
        seq:
          type: integer
          format: int64
          minimum: 1
          description: Position of the delta, starting at 1 for each snapshot.
        updated:
          type: array
          items:
            $ref: '#/components/schemas/KubeResource'
          maxItems: 500
          description: Resources that were created or changed.
        deleted:
          type: array
          items:
            $ref: '#/components/schemas/KubeResourceKey'
          maxItems: 500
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
    InventoryStatus:
      description: InventoryStatus is the state of inventory synchronization, as reported
        by the agent.
      type: object
      properties:
        snapshot_id:
          type: string
          maxLength: 64
          description: Last snapshot that this agent process committed. Omitted if
            there is none.
        seq:
          type: integer
          format: int64
          minimum: 0
          description: Seq of the last delta that the server confirmed for that snapshot.
        collectors:
          type: array
          items:
            $ref: '#/components/schemas/CollectorStatus'
          maxItems: 32
          description: One entry for each collector in the scope.
        error:
          type: string
          maxLength: 1024
          description: Why the inventory cannot be synchronized, such as its size.
    InventoryStatusResponse:
      description: InventoryStatusResponse tells the agent whether it must send a
        new snapshot.
      type: object
      properties:
        snapshot_required:
          type: boolean
          description: The server does not hold the reported snapshot and deltas,
            for example after a restore, or the scope has changed. The agent must
            send a new snapshot.
    JoinRequest:
      description: JoinRequest describes the machine that is joining.
      type: object
      properties:
        token:
          type: string
          minLength: 1
          description: Join token (`bkn_join_…`). Required unless sealed is set.
        csr:
          type: string
          minLength: 1
          maxLength: 8192
          description: 'PEM-encoded PKCS #10 request for an Ed25519 key generated
            on the node. The server uses only its public key. Required unless sealed
            is set.'
        kind:
          $ref: '#/components/schemas/NodeKind'
          description: 'Kind of node, which must match the token. Default: machine.'
        hostname:
          type: string
          maxLength: 255
          description: Host name, from which the node name is derived if the token
            sets none.
        machine_id:
          type: string
          maxLength: 64
          description: Stable machine identifier, 64 lowercase hex digits. Omitted
            if unavailable.
        prior_node_id:
          type: string
          maxLength: 255
          description: ID of the node that previously used this state directory.
        os:
          type: string
          maxLength: 255
        arch:
          type: string
          maxLength: 255
        agent_version:
          type: string
          maxLength: 255
        tier:
          type: integer
          minimum: 0
          maximum: 3
          description: 'Highest privilege level that the node grants the server: 0
            (read-only), 1 (restart and stop apps), 2 (deploy and remove apps) or
            3 (manage the node). Default: unrestricted. A Kubernetes cluster must
            set it to the access tier of its Helm release, 0 to 2.'
        labels:
          $ref: '#/components/schemas/Labels'
        approval:
          type: string
          contentEncoding: base64
          description: Argon2id hash of the approval code, 32 bytes. Required if the
            server responded with approval_required. See PROTOCOL.md, "Approval code".
        encryption_key:
          type: string
          contentEncoding: base64
          description: X25519 public key, 32 bytes, generated along with the CSR's
            key. Without it the node cannot receive secrets.
        sealed:
          type: string
          contentEncoding: base64
          description: A complete JSON join request, encrypted with the server's public
            key to protect it from a TLS-intercepting proxy. If set, the only other
            field is sealing_key_id.
        sealing_key_id:
          type: string
          description: ID of the server key with which `sealed` was encrypted.
    JoinResponse:
      description: JoinResponse is the identity of the new node. The agent must verify
        that the certificate matches its key and was issued by the pinned CA.
      type: object
      required:
        - node_id
        - name
        - status
        - certificate
        - trust
        - server_time
        - next_heartbeat_s
      properties:
        node_id:
          type: string
        name:
          type: string
        status:
          $ref: '#/components/schemas/NodeStatus'
          description: Either active or awaiting_approval.
        certificate:
          type: string
          description: PEM-encoded client certificate, valid for 24 hours.
        trust:
          $ref: '#/components/schemas/Envelope'
          description: 'The CAs and server keys to trust: a TrustDocument, signed
            for this node.'
        server_time:
          type: string
          format: date-time
        next_heartbeat_s:
          type: integer
          description: Seconds until the next heartbeat.
    JournalProgress:
      description: JournalProgress describes the progress of the agent's journal,
        its on-disk record of commands and results.
      type: object
      required:
        - commands
      properties:
        commands:
          type: integer
          format: int64
          description: Highest command sequence number recorded since the journal
            was created.
    KeyPair:
      description: KeyPair is an uploaded certificate chain and its private key, both
        in PEM.
      type: object
      required:
        - name
        - certificate
        - private_key
      properties:
        name:
          type: string
        certificate:
          type: string
        private_key:
          type: string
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
    KubeResourceKey:
      description: KubeResourceKey identifies a resource within a cluster.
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
    Labels:
      description: Labels are up to 32 key-value pairs used to select nodes. A key
        is 1 to 63 letters, digits, "-", "_", "." or "/". A value is at most 63 bytes
        and must not contain ",", "=", NUL or line breaks.
      type: object
      additionalProperties:
        type: string
    LeaveRequest:
      description: LeaveRequest holds the options for leaving the fleet.
      type: object
    LeaveResponse:
      description: LeaveResponse is the node's new status.
      type: object
      required:
        - status
      properties:
        status:
          $ref: '#/components/schemas/NodeStatus'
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
    LogLease:
      description: LogLease requests the output of the instances of an app on a node.
      type: object
      required:
        - id
        - app_id
        - app
        - follow
        - seq
        - expires_at
      properties:
        id:
          type: string
        app_id:
          type: string
        app:
          type: string
          description: App name.
        services:
          type: array
          items:
            type: string
          description: 'Service names. Default: all services.'
        follow:
          type: boolean
          description: Continue sending new lines as they are written.
        since:
          type: string
          format: date-time
          description: Send only lines at or after this time (server clock).
        after:
          type: object
          additionalProperties:
            type: string
            format: date-time
          description: Timestamp (node clock) of the last line that the server received,
            by instance ID. Overrides since and tail for those instances.
        tail:
          type: integer
          description: 'Send only this many of each instance''s most recent lines.
            Default: all.'
        seq:
          type: integer
          format: int64
          description: Sequence number of the last batch of lines that the server
            accepted.
        expires_at:
          type: string
          format: date-time
          description: Time (server clock) at which the agent must stop. Each call
            to ListLogLeases extends it to one minute after that call.
    LogLeasesResponse:
      description: LogLeasesResponse is the complete list of a node's log leases.
      type: object
      required:
        - leases
        - cursor
      properties:
        leases:
          type: array
          items:
            $ref: '#/components/schemas/LogLease'
        cursor:
          type: integer
          format: int64
          description: Version of the lease list, comparable to `cursors.logs` in
            a heartbeat response.
    LogLevel:
      description: LogLevel is the minimum severity that the agent logs.
      type: string
      enum:
        - debug
        - info
        - warn
        - error
    LogLine:
      description: LogLine is one line of an instance's output.
      type: object
      required:
        - at
        - stream
        - line
      properties:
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
    ManifestDigest:
      description: ManifestDigest identifies a manifest or index.
      type: object
      required:
        - digest
      properties:
        digest:
          type: string
          description: Digest, as sha256:HEX.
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
    MeshPeer:
      description: MeshPeer is the node at the other end of a WireGuard tunnel.
      type: object
      required:
        - node_id
        - public_key
        - address
      properties:
        node_id:
          type: string
        public_key:
          type: string
          description: WireGuard public key, in base64.
        address:
          type: string
          description: Mesh address, without a prefix length. It is the peer's only
            allowed IP.
        endpoint:
          type: string
          description: HOST:PORT at which the peer accepts UDP. Omitted if the peer
            makes only outbound connections.
        gateway:
          type: boolean
          description: The peer is a gateway, and may connect to this node's proxy
            port.
        serves_node:
          type: boolean
          description: The peer is a gateway that serves this node's routes. A gateway
            without this flag may forward only ACME challenges to this node.
    MeshPeerStatus:
      description: MeshPeerStatus is the state of a tunnel, as seen from one end.
      type: object
      required:
        - node_id
        - state
      properties:
        node_id:
          type: string
        state:
          $ref: '#/components/schemas/PeerState'
        reason:
          $ref: '#/components/schemas/PeerReason'
          description: Why the peer is unreachable.
        message:
          type: string
          description: Details, such as an error. Truncated to 120 bytes.
        endpoint:
          type: string
          description: IP:PORT with which the node exchanges packets, if known.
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
    MeshReport:
      description: MeshReport is the state of the mesh on a node. Once the mesh is
        disabled and the agent has torn it down, the report has only a cursor and
        settings.
      type: object
      required:
        - cursor
        - settings
      properties:
        cursor:
          type: integer
          format: int64
          description: Cursor (version) of the peers document that the node last tried
            to apply. The node has no peers other than those in that document, even
            if `health.ready` is false.
        settings:
          $ref: '#/components/schemas/MeshSettings'
          description: Settings that the node is using. Defaults are not filled in
            for unset fields.
        address:
          type: string
          description: Mesh address that the node is using, from its peers document,
            with the prefix length.
        public_key:
          type: string
          description: WireGuard public key, in base64. The private key never leaves
            the node.
        health:
          $ref: '#/components/schemas/MeshHealth'
          description: Outcome of applying the peers document, also sent in heartbeats.
            If the mesh is disabled, this field is present only if the mesh teardown
            failed.
        driver:
          type: string
          description: 'The WireGuard implementation: kernel or userspace.'
        mtu:
          type: integer
          description: MTU of the interface, in bytes.
        local_address:
          type: string
          description: IP address of the interface that has the node's default route.
            It is a candidate for a gateway's endpoint.
        peers:
          type: array
          items:
            $ref: '#/components/schemas/MeshPeerStatus'
          description: Status of every peer in the node's current peers document.
    MeshReportResponse:
      description: MeshReportResponse is empty.
      type: object
    MeshRoutes:
      description: MeshRoutes is the part of a RoutesDocument that concerns the mesh.
        It is empty for a node that is not a gateway.
      type: object
      properties:
        gateway:
          type: boolean
        apps:
          type: object
          additionalProperties:
            type: array
            items:
              type: string
          description: Names of the apps with routes on each node that the gateway
            serves, by node ID. The gateway itself is not listed. It must forward
            to a node only the requests for the apps listed for that node.
        challenge_peers:
          type: array
          items:
            type: string
          description: IDs of the peer gateways that serve the same nodes. When this
            gateway receives an ACME challenge for a certificate that it did not order,
            it forwards the challenge to them.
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
    Metrics:
      description: Metrics is a sample of the resource usage of a node and its instances.
        Values that could not be measured are omitted. Out-of-range values are dropped
        individually and listed in the heartbeat's warnings. See PROTOCOL.md, "Metrics".
      type: object
      properties:
        interval_s:
          type: integer
          description: 'Seconds until the next sample, 1 to 3600. Default: 30.'
        node:
          $ref: '#/components/schemas/NodeMetrics'
        instances:
          type: array
          items:
            $ref: '#/components/schemas/InstanceMetrics'
          description: Up to 100 running instances, highest memory usage first. Omitted
            if instances were not measured.
        omitted:
          type: integer
          description: Number of running instances that are not listed.
        traffic:
          type: array
          items:
            $ref: '#/components/schemas/HostTraffic'
          description: Up to 200 routed hosts that received requests, busiest first.
            Omitted if traffic was not measured.
        traffic_omitted:
          type: integer
          description: Number of routed hosts that received requests but are not listed.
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
    NodeKind:
      description: |-
        NodeKind distinguishes machines from Kubernetes clusters.

        * `machine`: A machine that runs beckon-agent.
        * `kubernetes`: A Kubernetes cluster that runs beckon-kube-agent. It reports an inventory and never receives apps, commands, secrets or SSH grants.
      type: string
      enum:
        - machine
        - kubernetes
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
    PeersDocument:
      description: PeersDocument is the mesh configuration of a node. If the mesh
        is disabled on the node, it has no address or peers.
      type: object
      required:
        - cursor
        - settings
        - peers
      properties:
        cursor:
          type: integer
          format: int64
          description: Version of this document, comparable to `cursors.peers` in
            a heartbeat response.
        paused:
          type: boolean
          description: The server was restored from a backup and an operator has not
            yet resumed automatic changes, so the document may be out of date. An
            agent that already has a peers document must keep using it instead of
            this one, but must remove the peers listed in revoked_nodes.
        revoked_nodes:
          type: array
          items:
            type: string
          description: IDs of the nodes that were revoked or left since the restore.
            Present only while paused.
        settings:
          $ref: '#/components/schemas/MeshSettings'
        address:
          type: string
          description: The node's address and the prefix length of the mesh, such
            as 198.19.0.2/20.
        peers:
          type: array
          items:
            $ref: '#/components/schemas/MeshPeer'
          description: Sorted by node ID. A node is listed once it has reported its
            public key.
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
    PostBuildLogRequest:
      description: PostBuildLogRequest carries lines of a build's output.
      type: object
      required:
        - offset
      properties:
        offset:
          type: integer
          format: int64
          minimum: 0
          description: Number of lines sent before these. The server skips lines that
            it has already stored.
        lines:
          type: array
          items:
            type: string
          maxItems: 500
          description: Lines of at most 2000 bytes, with secrets masked.
        strategy:
          $ref: '#/components/schemas/BuildStrategy'
          description: Build strategy. Omitted until the agent has chosen it.
    PostBuildLogResponse:
      description: PostBuildLogResponse tells the agent whether to continue.
      type: object
      properties:
        cancel:
          type: boolean
          description: The task has ended on the server, and the agent must stop the
            build.
    PostLogRequest:
      description: PostLogRequest carries log lines from one instance, or a note about
        missing lines.
      type: object
      required:
        - seq
      properties:
        seq:
          type: integer
          format: int64
          minimum: 1
          description: 'Batch number: one more than that of the previous batch.'
        instance_id:
          type: string
          maxLength: 255
          description: Instance that wrote the lines. Required if there are any.
        service:
          type: string
          description: Service name.
        replica:
          type: integer
          description: Replica number, starting at 1.
        lines:
          type: array
          items:
            $ref: '#/components/schemas/LogLine'
          maxItems: 500
          description: Lines in the order they were written.
        note:
          type: string
          maxLength: 4096
          description: Human-readable explanation of missing lines.
        end:
          type: boolean
          description: Marks the final batch. Used only for a lease whose follow field
            is false.
    PostLogResponse:
      description: PostLogResponse is empty.
      type: object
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
    PutBuildManifestRequest:
      description: PutBuildManifestRequest carries a Docker or OCI image manifest.
      type: object
      required:
        - media_type
        - content
      properties:
        media_type:
          type: string
        content:
          type: string
          contentEncoding: base64
          description: The exact bytes of the manifest.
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
    Registry:
      description: Registry describes the built-in registry to a node.
      type: object
      required:
        - host
        - chunk_bytes
      properties:
        host:
          type: string
          description: Host name that selects the registry in image references.
        chunk_bytes:
          type: integer
          format: int64
          description: Size of every chunk of a blob upload but the last.
    RegistryCredential:
      description: RegistryCredential authenticates pulls from an image registry.
      type: object
      required:
        - host
        - username
        - password
      properties:
        host:
          type: string
          description: Host and optional port, as in image references. Docker Hub
            is docker.io.
        username:
          type: string
        password:
          type: string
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
    RenewRequest:
      description: RenewRequest carries a node's newly generated public keys.
      type: object
      required:
        - csr
      properties:
        csr:
          type: string
          minLength: 1
          maxLength: 8192
          description: 'PEM-encoded PKCS #10 request for an Ed25519 key.'
        encryption_key:
          type: string
          contentEncoding: base64
          description: X25519 public key, 32 bytes.
        ca_sha256:
          type: string
          maxLength: 64
          description: Hex fingerprint of the newest CA that the node trusts. That
            CA issues the certificate.
    RenewResponse:
      description: RenewResponse is the new certificate.
      type: object
      required:
        - certificate
        - server_time
      properties:
        certificate:
          type: string
          description: PEM-encoded client certificate, valid for 24 hours.
        server_time:
          type: string
          format: date-time
    Report:
      description: Report is the state that an agent observed on its node.
      type: object
      properties:
        as_of:
          type: string
          format: date-time
          description: 'Lets the server detect stale state: it ignores the reported
            state of any app that has a command result newer than this time. The value
            is the server_time from the response to the last heartbeat that included
            `hello`. The agent must have received that response before it inspected
            its instances.'
        deployments:
          type: array
          items:
            $ref: '#/components/schemas/DeploymentReport'
          maxItems: 500
          description: The state of the deployments listed in active_deployments of
            the heartbeat response that as_of refers to.
        unexpected_deployments:
          type: array
          items:
            $ref: '#/components/schemas/UnexpectedDeployment'
          maxItems: 100
          description: Deployments on the node that are not listed in active_deployments.
        events:
          type: array
          items:
            $ref: '#/components/schemas/EventReport'
          maxItems: 100
        volumes:
          type: array
          items:
            $ref: '#/components/schemas/VolumeStatus'
          maxItems: 1000
          description: All volumes on the node. If omitted, the previous list is retained.
    ReportResponse:
      description: ReportResponse is empty.
      type: object
    ResolveBaseImageRequest:
      description: ResolveBaseImageRequest names an image that a build needs.
      type: object
      required:
        - image
      properties:
        image:
          type: string
          minLength: 1
          maxLength: 255
          description: Reference that starts with "beckon.internal/".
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
    ResultRequest:
      description: ResultRequest carries the result of a command.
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
    ResultResponse:
      description: ResultResponse is the confirmation that the result was stored.
      type: object
      required:
        - state
      properties:
        state:
          anyOf:
            - $ref: '#/components/schemas/State'
            - type: string
              enum:
                - ""
          description: State of the command. Empty if the server has no record of
            the command.
    RevisionContent:
      description: RevisionContent is the complete spec of a revision.
      type: object
      required:
        - salt
        - spec
      properties:
        salt:
          type: string
          description: Random salt, so that the secret values in the spec cannot be
            guessed from `revision_sha256`.
        spec:
          $ref: '#/components/schemas/AppSpec'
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
    RouteStatus:
      description: RouteStatus is the status of a route on one node.
      type: object
      required:
        - app
        - host
        - path
        - state
      properties:
        app:
          type: string
          description: App name.
        host:
          type: string
        path:
          type: string
        state:
          $ref: '#/components/schemas/RouteState'
        upstreams:
          type: integer
          description: Number of instances that receive requests.
        message:
          type: string
          description: Why the route is not active. Truncated to 500 bytes.
    RoutesDocument:
      description: RoutesDocument is the ingress configuration of a node. If ingress
        is disabled, it has no routes or certificates.
      type: object
      required:
        - cursor
        - settings
        - routes
      properties:
        cursor:
          type: integer
          format: int64
          description: Version of this document, comparable to `cursors.routes` in
            a heartbeat response.
        paused:
          type: boolean
          description: The server was restored from a backup and an operator has not
            yet resumed automatic changes, so the document may be out of date. An
            agent that has an earlier document must keep using the earlier one.
        settings:
          $ref: '#/components/schemas/IngressSettings'
        routes:
          type: array
          items:
            $ref: '#/components/schemas/AppRoute'
          description: 'Routes of the revisions that the node runs or is deploying.
            Each host and path is listed once, and all routes of a host have the same
            TLS settings: those of the app that was deployed last.'
        sealed_certificates:
          type: string
          contentEncoding: base64
          description: JSON array of the KeyPair values that the routes name, encrypted
            with the node's public key and bound to the enclosing Envelope.
        mesh:
          $ref: '#/components/schemas/MeshRoutes'
          description: Present if the node is in the mesh. For a gateway (an ingress
            node that forwards requests to other mesh nodes), the `routes` field also
            includes the routes of those nodes.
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
    SecretRead:
      description: SecretRead records that a process on a node requested a secret
        set.
      type: object
      required:
        - id
        - set
        - at
      properties:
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
    SecretReadsRequest:
      description: SecretReadsRequest is a batch of secret read records.
      type: object
      required:
        - reads
      properties:
        reads:
          type: array
          items:
            $ref: '#/components/schemas/SecretRead'
          maxItems: 500
    SecretReadsResponse:
      description: SecretReadsResponse is an empty object confirming that the records
        were stored.
      type: object
    SecretSet:
      description: SecretSet is a named group of secret values.
      type: object
      required:
        - name
        - version
        - values
      properties:
        name:
          type: string
        version:
          type: integer
          format: int64
          description: Incremented whenever the values change.
        as_user:
          type: string
          description: Local user allowed to read the set, in addition to root.
        values:
          type: object
          additionalProperties:
            type: string
          description: Values by environment variable name. Each is at most 64 KiB
            and contains no NUL.
    SecretSets:
      description: SecretSets is the plaintext of encrypted secrets.
      type: object
      required:
        - sets
      properties:
        sets:
          type: array
          items:
            $ref: '#/components/schemas/SecretSet'
    SecretsDocument:
      description: SecretsDocument holds all secret sets assigned to a node. It replaces
        the previous document, so the agent must delete any set it omits.
      type: object
      required:
        - cursor
        - sealed
      properties:
        cursor:
          type: integer
          format: int64
          description: Version of the node's secrets, comparable to `cursors.secrets`
            in a heartbeat response.
        sealed:
          type: string
          contentEncoding: base64
          description: JSON-encoded SecretSets, encrypted with the node's public key
            and bound to the enclosing Envelope.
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
    SnapshotChunk:
      description: SnapshotChunk is a part of a snapshot.
      type: object
      required:
        - seq
        - resources
      properties:
        seq:
          type: integer
          format: int64
          minimum: 1
          description: Position of the chunk, starting at 1.
        resources:
          type: array
          items:
            $ref: '#/components/schemas/KubeResource'
          minItems: 1
          maxItems: 500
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
    Trace:
      description: Trace is a W3C Trace Context. It is unsigned because it does not
        affect what a node does.
      type: object
      required:
        - traceparent
      properties:
        traceparent:
          type: string
        tracestate:
          type: string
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
    UnexpectedDeployment:
      description: UnexpectedDeployment describes a deployment that exists on a node
        but is not listed in active_deployments of the heartbeat response. It includes
        everything that the server needs to adopt the deployment. See PROTOCOL.md,
        "Orphans".
      type: object
      required:
        - deployment_id
        - state
        - app_id
        - app
        - revision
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
        app_id:
          type: string
        app:
          type: string
          description: App name.
        revision:
          type: integer
          format: int64
          minimum: 1
          maximum: 1000000000
        images:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/NodeImage'
          description: Image used for each service, by service name.
        recovery_data:
          type: string
          contentEncoding: base64
          description: 'The recovery_data that came with the deploy command: a copy
            of the revision that only the server can decrypt. Omitted if the agent
            has lost it.'
    UpdateOrder:
      description: |-
        UpdateOrder determines whether old and new instances of a service overlap.

        * `stop-first`: Stop the old instance before starting the new one.
        * `start-first`: Stop the old instance once the new one is ready.
      type: string
      enum:
        - stop-first
        - start-first
    UpgradeDocument:
      description: UpgradeDocument names the agent version that a node should run.
      type: object
      required:
        - cursor
      properties:
        cursor:
          type: integer
          format: int64
          description: Version of the document, comparable to `cursors.upgrade` in
            a heartbeat response.
        desired:
          $ref: '#/components/schemas/DesiredVersion'
          description: Omitted if the node should keep its current version.
    UpgradeReport:
      description: UpgradeReport is an agent's report about a DesiredVersion.
      type: object
      required:
        - id
        - state
        - running_version
      properties:
        id:
          type: string
          description: ID of the request.
        state:
          $ref: '#/components/schemas/UpgradeState'
        running_version:
          type: string
          description: Version of the agent that sends the report.
        message:
          type: string
          description: Progress, or the reason for a failure. Truncated to 4 KiB.
    UpgradeReportResponse:
      description: UpgradeReportResponse is the empty response to an UpgradeReport.
      type: object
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
    VolumeStatus:
      description: VolumeStatus describes persistent app data on a node.
      type: object
      required:
        - app
        - key
        - location
        - in_use
      properties:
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
