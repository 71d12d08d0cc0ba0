# An image with only metasrv, metactl and metasrv-controller, for a user without rights. Build it in the root of the repository: make image
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
COPY deploy/controller/go.mod deploy/controller/go.sum deploy/controller/
RUN go mod download && go mod download -C deploy/controller
COPY . .
RUN make image-files && mkdir /data

FROM scratch
# For backups to a store with https.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/bin/static/metasrv /src/bin/static/metactl /src/bin/static/metasrv-controller /usr/bin/
COPY --from=build /src/bin/image-licences /usr/share/licenses/metasrv
# A new volume has the owner of this folder.
COPY --from=build --chown=65532:65532 /data /var/lib/metasrv
USER 65532:65532
ENV PATH=/usr/bin METASRV_DATA_DIR=/var/lib/metasrv
VOLUME /var/lib/metasrv
EXPOSE 3002 3003 3004
# It fails only if a restart helps, not when the cluster has lost its majority.
HEALTHCHECK --interval=30s --timeout=15s --start-period=30s CMD ["metasrv", "healthcheck"]
ENTRYPOINT ["metasrv"]
CMD ["server"]
